//! Decides the type of each column once, over all CSV files of a table.
//!
//! A column has numbers or booleans only if it has them in each file. Each file keeps its own
//! decimal mark, and takes that of the others if it shows none.

use std::collections::BTreeMap;

use geoclaim_common::{
    Setting,
    schema::{ColumnType, SchemaColumn},
    values::{CellType, ValueTypes},
};
use geoclaim_table::inferred_type;

use super::{
    declared::DeclaredType,
    file::SurveyedFile,
    types::{CsvType, Decimals, ValueClass},
};
use crate::{
    identity::IdRule,
    read::NoteKind,
    source::{DecimalMark, InputRole, Opening},
};

/// What all files show about a column.
#[derive(Default)]
struct MergedColumn {
    decimals: Decimals,
    /// The first file with each class of values.
    classes: BTreeMap<ValueClass, String>,
    values: ValueTypes,
    /// The types that the options or `.csvt` files give it.
    is_declared_text: bool,
    is_declared_real: bool,
    /// Whether each file is read as if it were alone, because what was published depends on that.
    is_typed_per_file: bool,
    /// Whether its numbers are codes such as `7.10`, which only text holds.
    has_codes: bool,
}

/// The columns of all files.
pub(super) struct TableTypes {
    columns: BTreeMap<String, MergedColumn>,
    /// The decimal mark for a file that shows none.
    mark: Option<DecimalMark>,
}

/// A column of one file.
pub(super) struct CsvColumn {
    /// Its index in a row.
    pub(super) index: usize,
    pub(super) name: String,
    pub(super) csv_type: CsvType,
    pub(super) declared: Option<DeclaredType>,
}

impl TableTypes {
    /// Merges what the first pass has found in each file, and warns of columns with mixed types.
    pub(super) fn merge(files: &[&SurveyedFile], opening: &Opening) -> Self {
        // A file with commas between its columns has a decimal point by default, which proves
        // nothing about a file with another separator.
        let mut marks: Vec<_> = files
            .iter()
            .filter(|file| file.layout.separator != b',')
            .filter_map(|file| file.survey.mark())
            .collect();
        marks.dedup();
        let mut types = Self {
            columns: BTreeMap::new(),
            mark: if marks.len() == 1 { marks.pop() } else { None },
        };

        for file in files {
            let readings = file.survey.types(file.options.decimal_mark, types.mark);
            for (index, name) in file.properties() {
                let merged = types.columns.entry(name.clone()).or_default();
                if let CsvType::Number(mark) = readings[index] {
                    merged.decimals.merge(file.survey.decimals(index, mark));
                }
            }
        }
        for (name, merged) in &mut types.columns {
            merged.is_typed_per_file = is_typed_per_file(name, &merged.decimals, opening);
            // A column that has been published as numbers stays so, until two values would be one.
            // So does one that enters ids from the content, which must be those of earlier versions.
            let former = opening.run.earlier.former_types.get(name);
            let keeps_numbers = merged.is_typed_per_file
                || opening.run.id_rule == IdRule::Content
                || former.is_some_and(|kind| !matches!(kind, ColumnType::Text | ColumnType::Null));
            merged.has_codes = merged.decimals.code().is_some()
                && (!keeps_numbers || merged.decimals.may_collide());
        }

        for file in files {
            for column in types.surveyed_columns(file, opening) {
                let merged = types.columns.entry(column.name.clone()).or_default();
                merged.add(&column, file);
            }
        }
        types.warn_of_mixed_types(opening);
        types
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        self.columns.keys()
    }

    /// Returns the columns as the file shows them, and as the settings declare them.
    fn surveyed_columns(&self, file: &SurveyedFile, opening: &Opening) -> Vec<CsvColumn> {
        let types_of_file = file.survey.types(file.options.decimal_mark, None);
        let types_in_table = file.survey.types(file.options.decimal_mark, self.mark);

        let columns = file.properties().map(|(index, name)| {
            let merged = &self.columns[name];
            let declared = declared_type(file, index, merged.has_codes, opening);
            let csv_type = match declared.and_then(CsvType::declared) {
                Some(csv_type) => csv_type,
                None if merged.is_typed_per_file => types_of_file[index].clone(),
                None => types_in_table[index].clone(),
            };
            CsvColumn {
                index,
                name: name.clone(),
                csv_type,
                declared,
            }
        });
        columns.collect()
    }

    /// Returns how the columns of a file are read, and warns of doubtful types. A column on whose
    /// type the files disagree becomes text.
    pub(super) fn columns_of(&self, file: &SurveyedFile, opening: &Opening) -> Vec<CsvColumn> {
        let mut columns = self.surveyed_columns(file, opening);
        // A column without a name and without values is left out.
        columns.retain(|column| {
            column.csv_type != CsvType::Empty || !file.layout.header[column.index].trim().is_empty()
        });

        for column in &mut columns {
            let merged = &self.columns[&column.name];
            let is_text = match column.csv_type.class() {
                Some(class) => merged.becomes_text() && class != ValueClass::Text,
                // An empty column follows the other files.
                None => merged.becomes_text() || merged.values.best() == CellType::Text,
            };
            if is_text {
                column.csv_type = CsvType::Text;
            // Beside numbers in other files, a mark such as `NA` is why the column is text. This
            // type warns of that.
            } else if let Some(marker) = file.survey.only_marker(column.index)
                && column.declared.is_none()
                && merged.becomes_text()
                && merged.classes.contains_key(&ValueClass::Number)
            {
                column.csv_type = CsvType::NumbersWithMarker(marker.to_owned());
            }
            column.warn_of_doubtful_type(file, merged, opening);
        }
        columns
    }

    /// Returns the type of a column in the batches of a push.
    pub(super) fn cell_type(&self, name: &str, opening: &Opening) -> CellType {
        let column = &self.columns[name];
        if column.becomes_text() {
            return CellType::Text;
        }

        let mut declared = Vec::new();
        if column.is_declared_text {
            declared.push(SchemaColumn::new(name, ColumnType::Text));
        }
        if column.is_declared_real {
            declared.push(SchemaColumn::new(name, ColumnType::Float64));
        }
        let known = declared.iter().chain(earlier_column(name, opening));
        match inferred_type(&column.values, known) {
            CellType::Null if column.is_declared_real => CellType::Float64,
            kind => kind,
        }
    }

    /// Adds one warning that names the chosen columns whose values have different types.
    fn warn_of_mixed_types(&self, opening: &Opening) {
        let mut causes = Vec::new();
        let mut is_any_released = false;
        for (name, column) in &self.columns {
            if column.becomes_text() || !opening.wants(name) {
                continue;
            }
            if column.classes.len() > 1 {
                let classes = column
                    .classes
                    .iter()
                    .map(|(class, file)| format!("{} in {file}", class.name()))
                    .collect::<Vec<_>>()
                    .join(" and ");
                causes.push(format!("the column {name:?} has {classes}"));
            } else if column.values.are_mixed() {
                causes.push(format!("no type holds all values of the column {name:?}"));
            } else {
                continue;
            }
            is_any_released |= earlier_column(name, opening).is_some();
        }
        if causes.is_empty() {
            return;
        }

        let causes = causes.join(", and ");
        let detail = if is_any_released {
            Setting::SchemaChange.after(message!(
                "{causes}; such a column is JSON; hint: name it as one of text, and allow that change"
            ))
        } else {
            message!("{causes}; such a column is JSON; hint: name it as one of text")
        };
        let detail = Setting::TextColumns.after(detail);
        opening.notes.add(NoteKind::MixedTypes, detail);
    }
}

impl MergedColumn {
    fn add(&mut self, column: &CsvColumn, file: &SurveyedFile) {
        if let Some(class) = column.csv_type.class() {
            self.classes
                .entry(class)
                .or_insert_with(|| file.name.clone());
        }
        if column.declared == Some(DeclaredType::Text) {
            self.is_declared_text = true;
            // An empty string stands for all values, so the column is text even without any.
            self.values.add(r#""""#);
        } else {
            self.values
                .merge(file.survey.values(column.index, &column.csv_type));
        }
        self.is_declared_real |= column.declared_type() == ColumnType::Float64;
    }

    /// Returns whether its files disagree, so that all are read as text.
    fn becomes_text(&self) -> bool {
        self.classes.len() > 1 && !self.is_typed_per_file
    }
}

impl CsvColumn {
    /// Returns the type that is known without the values; `Null` if there is none.
    pub(super) fn declared_type(&self) -> ColumnType {
        match (self.declared, &self.csv_type) {
            (Some(DeclaredType::Text), _) => ColumnType::Text,
            (Some(DeclaredType::Real), CsvType::Number(_) | CsvType::Empty) => ColumnType::Float64,
            _ => ColumnType::Null,
        }
    }

    /// Warns if a column has codes that are read as numbers, or numbers that are read as text.
    fn warn_of_doubtful_type(&self, file: &SurveyedFile, merged: &MergedColumn, opening: &Opening) {
        let column = format!("column {:?} of {}", self.name, file.name);
        // Upserts do not show how the other rows of their table are written.
        let may_have_codes =
            merged.decimals.code().is_some() || opening.run.earlier.role == InputRole::Upserts;

        match &self.csv_type {
            CsvType::Number(mark) if self.declared.is_none() && may_have_codes => {
                if let Some(code) = &file.survey.decimals(self.index, *mark).padded {
                    let detail =
                        message!("{column} is read as numbers, so {code:?} loses its last zero");
                    opening.notes.add(NoteKind::CodesAsNumbers, detail);
                }
            }
            CsvType::Ambiguous(example) => {
                let detail = message!("{column} has values such as {example:?}");
                opening.notes.add(NoteKind::NumbersAsText, detail);
            }
            CsvType::Text if self.declared.is_none() => {
                if let Some(mark) = file.options.decimal_mark
                    && let Some(example) = file.survey.with_other_mark(self.index, mark)
                {
                    let detail = message!(
                        "{column} has values such as {example:?}, whose decimal mark is not the one that is given for all files"
                    );
                    opening.notes.add(NoteKind::NumbersAsText, detail);
                }
            }
            CsvType::NumbersWithMarker(marker) => {
                let detail = message!(
                    "{column} has numbers, but stays text because of the value {marker:?}"
                );
                opening.notes.add(NoteKind::MissingValueMarks, detail);
            }
            _ => {}
        }
    }
}

fn earlier_column<'o>(name: &str, opening: &'o Opening) -> Option<&'o SchemaColumn> {
    opening
        .run
        .earlier
        .columns
        .iter()
        .find(|column| column.name == name)
}

/// Returns whether each file must decide the type of a column by itself, as earlier versions of
/// geoclaim did. That holds if ids in a topic or versions depend on its values, or if it is already
/// released as JSON.
fn is_typed_per_file(name: &str, decimals: &Decimals, opening: &Opening) -> bool {
    let run = &opening.run;
    let continues_topic = run.is_stream || (run.earlier.is_new && run.earlier.has_geojson);
    let is_id =
        name.eq_ignore_ascii_case("id") || run.id_rule.columns().iter().any(|id| id == name);
    // The number 1.0 is the id 1.
    let gives_ids = run.id_rule == IdRule::Content || (is_id && decimals.are_present());
    (continues_topic && gives_ids)
        || run.version_property.as_deref() == Some(name)
        || earlier_column(name, opening).is_some_and(|column| column.typed().kind == CellType::Json)
}

/// Returns the type that the options, the earlier release or a `.csvt` file declare for a column.
fn declared_type(
    file: &SurveyedFile,
    index: usize,
    has_codes: bool,
    opening: &Opening,
) -> Option<DeclaredType> {
    let name = &file.layout.names[index];
    let csvt_type = file.csvt_types[index];
    let earlier = &opening.run.earlier;
    let text_columns = &file.options.text_columns;

    let was_text =
        earlier_column(name, opening).is_some_and(|column| column.kind == ColumnType::Text);
    // Text columns of an earlier release stay text, until the options give a new list.
    let stays_text = text_columns.is_empty() && earlier.declared_texts.contains(name);
    if ((was_text || has_codes) && csvt_type.is_none()) || stays_text || text_columns.contains(name)
    {
        return Some(DeclaredType::Text);
    }
    csvt_type
}
