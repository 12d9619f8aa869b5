//! Decides the type of each column once, over all CSV files of a table.
//!
//! A column has numbers or truth values only if it has them in each file. Each file keeps its own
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
    source::{DecimalMark, Opening},
};

/// What all files show about a column.
#[derive(Default)]
struct UnitedColumn {
    decimals: Decimals,
    /// The first file with each class of values.
    classes: BTreeMap<ValueClass, String>,
    values: ValueTypes,
    /// The types that the options or `.csvt` files give it.
    is_declared_text: bool,
    is_declared_real: bool,
    /// Whether each file is read as if it were alone, because what was published depends on that.
    is_read_apart: bool,
}

/// The columns of all files.
pub(super) struct TableTypes {
    columns: BTreeMap<String, UnitedColumn>,
    /// The decimal mark for a file that shows none.
    mark: Option<DecimalMark>,
}

/// A column of one file.
pub(super) struct CsvColumn {
    /// Its index in a row.
    pub(super) at: usize,
    pub(super) name: String,
    pub(super) reading: CsvType,
    pub(super) declared: Option<DeclaredType>,
}

impl TableTypes {
    pub(super) fn of(files: &[&SurveyedFile], opening: &Opening) -> Self {
        // Commas between the columns prove nothing about a file with another separator.
        let others = files.iter().filter(|file| file.layout.separator != b',');
        let mut marks = Vec::from_iter(others.filter_map(|file| file.survey.mark()));
        marks.dedup();
        let mut types = Self {
            columns: BTreeMap::new(),
            mark: if marks.len() == 1 { marks.pop() } else { None },
        };
        for file in files {
            for (at, name) in file.properties() {
                let column = types.columns.entry(name.clone()).or_default();
                column.decimals.merge(file.survey.decimals(at));
            }
        }
        for (name, column) in &mut types.columns {
            column.is_read_apart = is_read_apart(name, &column.decimals, opening);
        }
        for file in files {
            for own in types.own_columns(file, opening) {
                let column = types.columns.entry(own.name.clone()).or_default();
                column.add(&own, file);
            }
        }
        types.note_mixed(opening);
        types
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        self.columns.keys()
    }

    /// Returns the columns as the file shows them, and as the settings declare them.
    fn own_columns(&self, file: &SurveyedFile, opening: &Opening) -> Vec<CsvColumn> {
        let alone = file.survey.types(file.options.decimal_mark, None);
        let together = file.survey.types(file.options.decimal_mark, self.mark);
        let column = |(at, name): (usize, &String)| {
            let column = &self.columns[name];
            let declared = declared_type(file, at, &column.decimals, opening);
            let reading = match declared.and_then(CsvType::declared) {
                Some(reading) => reading,
                None if column.is_read_apart => alone[at].clone(),
                None => together[at].clone(),
            };
            CsvColumn {
                at,
                name: name.clone(),
                reading,
                declared,
            }
        };
        file.properties().map(column).collect()
    }

    /// Returns how the columns of a file are read, and notes what is doubtful about that.
    pub(super) fn columns_of(&self, file: &SurveyedFile, opening: &Opening) -> Vec<CsvColumn> {
        let mut all = self.own_columns(file, opening);
        let has_name = |at: usize| !file.layout.header[at].trim().is_empty();
        all.retain(|own| own.reading != CsvType::Empty || has_name(own.at));
        for own in &mut all {
            let column = &self.columns[&own.name];
            let is_text = match own.reading.class() {
                Some(class) => column.becomes_text() && class != ValueClass::Text,
                None => column.becomes_text() || column.values.best() == CellType::Text,
            };
            if is_text {
                own.reading = CsvType::Text;
            } else if let Some(marker) = file.survey.only_marker(own.at)
                && own.declared.is_none()
                && column.becomes_text()
                && column.classes.contains_key(&ValueClass::Number)
            {
                own.reading = CsvType::Marked(marker.to_owned());
            }
            own.note_doubts(file, column, opening);
        }
        all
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

    /// Names the columns whose values keep different types.
    fn note_mixed(&self, opening: &Opening) {
        let is_wanted = |name: &str| {
            opening
                .choice
                .as_ref()
                .is_none_or(|choice| choice.has(name))
        };
        let mut causes = Vec::new();
        let mut are_released = false;
        for (name, column) in &self.columns {
            if column.becomes_text() || !is_wanted(name) {
                continue;
            }
            if column.classes.len() > 1 {
                let classes = column.classes.iter();
                let classes = classes.map(|(class, file)| format!("{} in {file}", class.name()));
                let classes = Vec::from_iter(classes).join(" and ");
                causes.push(format!("the column {name:?} has {classes}"));
            } else if column.values.are_mixed() {
                causes.push(format!("no type holds all values of the column {name:?}"));
            } else {
                continue;
            }
            are_released |= earlier_column(name, opening).is_some();
        }
        if causes.is_empty() {
            return;
        }
        let causes = causes.join(", and ");
        let detail = if are_released {
            Setting::SchemaChange.after(format!(
                "{causes}; such a column is JSON, in which a filter tells 1 from \"1\"; hint: name it as one of text, and allow that change"
            ))
        } else {
            format!(
                "{causes}; such a column is JSON, in which a filter tells 1 from \"1\"; hint: name it as one of text"
            )
        };
        let detail = Setting::TextColumns.after(detail);
        opening.notes.add(NoteKind::MixedTypes, detail);
    }
}

impl UnitedColumn {
    fn add(&mut self, own: &CsvColumn, file: &SurveyedFile) {
        if let Some(class) = own.reading.class() {
            self.classes
                .entry(class)
                .or_insert_with(|| file.name.clone());
        }
        if own.declared == Some(DeclaredType::Text) {
            self.is_declared_text = true;
            self.values.add(r#""""#);
        } else {
            self.values.merge(file.survey.values(own.at, &own.reading));
        }
        self.is_declared_real |= own.declared_type() == ColumnType::Float64;
    }

    /// Returns whether its files disagree, so that all are read as text.
    fn becomes_text(&self) -> bool {
        self.classes.len() > 1 && !self.is_read_apart
    }
}

impl CsvColumn {
    /// Returns the type that is known without the values; `Null` if there is none.
    pub(super) fn declared_type(&self) -> ColumnType {
        match (self.declared, &self.reading) {
            (Some(DeclaredType::Text), _) => ColumnType::Text,
            (Some(DeclaredType::Real), CsvType::Number(_) | CsvType::Empty) => ColumnType::Float64,
            _ => ColumnType::Null,
        }
    }

    fn note_doubts(&self, file: &SurveyedFile, of_table: &UnitedColumn, opening: &Opening) {
        let column = format!("column {:?} of {}", self.name, file.name);
        match &self.reading {
            CsvType::Number(_) if self.declared.is_none() && of_table.decimals.code().is_some() => {
                if let Some(code) = &file.survey.decimals(self.at).padded {
                    let detail =
                        format!("{column} is read as numbers, so {code:?} loses its last zero");
                    opening.notes.add(NoteKind::CodesAsNumbers, detail);
                }
            }
            CsvType::Ambiguous(example) => {
                let detail = format!("{column} has values such as {example:?}");
                opening.notes.add(NoteKind::NumbersAsText, detail);
            }
            CsvType::Text if self.declared.is_none() => {
                if let Some(mark) = file.options.decimal_mark
                    && let Some(example) = file.survey.with_other_mark(self.at, mark)
                {
                    let detail = format!(
                        "{column} has values such as {example:?}, whose decimal mark is not the one that is given for all files"
                    );
                    opening.notes.add(NoteKind::NumbersAsText, detail);
                }
            }
            CsvType::Marked(marker) => {
                let detail =
                    format!("{column} has numbers, but stays text because of the value {marker:?}");
                opening.notes.add(NoteKind::MissingValueMarks, detail);
            }
            _ => {}
        }
    }
}

fn earlier_column<'o>(name: &str, opening: &'o Opening) -> Option<&'o SchemaColumn> {
    let mut columns = opening.run.earlier.columns.iter();
    columns.find(|column| column.name == name)
}

/// Returns whether the values of a column must stay those that each file has by itself, as earlier
/// versions have read them: in a column of JSON, and where the ids in a topic depend on them.
fn is_read_apart(name: &str, decimals: &Decimals, opening: &Opening) -> bool {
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

/// Returns what the options, the dataset or a `.csvt` file say about a column.
fn declared_type(
    file: &SurveyedFile,
    at: usize,
    decimals: &Decimals,
    opening: &Opening,
) -> Option<DeclaredType> {
    let name = &file.layout.names[at];
    let described = file.described[at];
    let earlier = &opening.run.earlier;
    let named = &file.options.text_columns;
    let was_text =
        earlier_column(name, opening).is_some_and(|column| column.kind == ColumnType::Text);
    let has_codes = described.is_none()
        && earlier.former_types.get(name) == Some(&ColumnType::Text)
        && decimals.code().is_some();
    let stays_text = named.is_empty() && (has_codes || earlier.declared_texts.contains(name));
    if (was_text && described.is_none()) || stays_text || named.contains(name) {
        return Some(DeclaredType::Text);
    }
    described
}
