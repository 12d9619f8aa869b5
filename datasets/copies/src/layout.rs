//! Names and types that the columns of a shape have in a database, and the values of a row for them.

use std::collections::{BTreeMap, HashMap, HashSet};

use geoclaim_common::{
    Fault, FaultKind,
    schema::ColumnType,
    values::{Cell, JsonWriter, Spelling, TimeStyle, without_last_zeros},
};
use geoclaim_table::{
    TableKey, TableShape,
    description::{ColumnDescription, TableDescription},
};

use super::change::TableRow;

/// Maximum length of a name in PostgreSQL, in bytes.
const NAME_BYTES: usize = 63;

/// Largest width of text that PostgreSQL takes.
const MAX_WIDTH: u32 = 10 << 20;

/// Columns that each table of PostgreSQL has.
const SYSTEM_COLUMNS: [&str; 6] = ["tableoid", "xmin", "cmin", "xmax", "cmax", "ctid"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    Sqlite,
    Postgres,
}

/// Column of a table.
#[derive(Clone, Debug)]
pub(crate) struct TableColumn {
    pub(crate) name: String,
    pub(crate) kind: ColumnType,
    /// Its type, as the catalog of the database writes it.
    pub(crate) declared: String,
}

/// Columns of a table.
#[derive(Debug)]
pub(crate) struct TableLayout {
    /// All but the geometry, and a key that the database fills.
    pub(crate) columns: Vec<TableColumn>,
    /// Name of the primary key.
    pub(crate) key_name: String,
    /// Index of the primary key in `columns`; `None` if the database generates its values.
    pub(crate) key_index: Option<usize>,
    /// Name of the geometry column, or the one that it would have.
    pub(crate) geometry: String,
    pub(crate) has_geometry: bool,
    /// Index of the column with the ids.
    id: usize,
    /// Whether the id column is added here, because no column of the source has the ids.
    is_id_added: bool,
    /// Index of the column of each property.
    column_indices: HashMap<String, usize, foldhash::fast::RandomState>,
    dialect: Dialect,
}

impl Dialect {
    /// Returns the SQL type for a column, as the catalog of the database spells it.
    fn declared(self, kind: ColumnType) -> &'static str {
        let (sqlite, postgres) = match kind {
            ColumnType::Boolean => ("BOOLEAN", "boolean"),
            ColumnType::Int16 => ("SMALLINT", "smallint"),
            ColumnType::Int32 => ("MEDIUMINT", "integer"),
            ColumnType::Int64 => ("INTEGER", "bigint"),
            ColumnType::Uint64 => ("INTEGER", "numeric(20,0)"),
            ColumnType::Float32 => ("FLOAT", "real"),
            ColumnType::Float64 => ("REAL", "double precision"),
            ColumnType::Decimal => ("REAL", "numeric"),
            ColumnType::Uuid => ("TEXT", "uuid"),
            ColumnType::Date => ("DATE", "date"),
            ColumnType::Time => ("TEXT", "time without time zone"),
            ColumnType::Timestamp => ("DATETIME", "timestamp with time zone"),
            ColumnType::LocalTimestamp => ("DATETIME", "timestamp without time zone"),
            ColumnType::Binary => ("BLOB", "bytea"),
            ColumnType::Json => ("TEXT", "jsonb"),
            _ => ("TEXT", "text"),
        };
        if self == Self::Sqlite {
            sqlite
        } else {
            postgres
        }
    }

    /// Returns whether `columns`, which are names with types, include `name`. SQLite ignores case.
    pub(crate) fn has(self, columns: &[(String, String)], name: &str) -> bool {
        columns.iter().any(|(other, _)| match self {
            Self::Sqlite => other.eq_ignore_ascii_case(name),
            Self::Postgres => other == name,
        })
    }

    /// Returns a name that the database can tell from those that are `taken`, and adds it to them.
    fn free_name(self, name: &str, taken: &mut HashSet<String>) -> String {
        let name = name.replace('\0', "");
        (1..)
            .map(|number| self.numbered_name(&name, number))
            .find(|candidate| match self {
                Self::Sqlite => taken.insert(candidate.to_ascii_lowercase()),
                Self::Postgres => {
                    !SYSTEM_COLUMNS.contains(&candidate.as_str()) && taken.insert(candidate.clone())
                }
            })
            .unwrap_or_default()
    }

    /// Returns `name` for the number 1, then `name_2` and so on, cut to what the database takes.
    fn numbered_name(self, name: &str, number: usize) -> String {
        let suffix = if number == 1 && !name.is_empty() {
            String::new()
        } else {
            format!("_{number}")
        };
        let max_bytes = match self {
            Self::Sqlite => usize::MAX,
            Self::Postgres => NAME_BYTES - suffix.len(),
        };
        format!("{}{suffix}", &name[..name.floor_char_boundary(max_bytes)])
    }
}

impl TableColumn {
    pub(crate) fn is_integer(&self) -> bool {
        matches!(
            self.kind,
            ColumnType::Int16 | ColumnType::Int32 | ColumnType::Int64
        )
    }
}

impl TableLayout {
    /// Chooses a unique name and a SQL type for each column of a schema, and picks the id column,
    /// the primary key and the name of the geometry column.
    pub(crate) fn new(shape: &TableShape, dialect: Dialect) -> Self {
        let is_sqlite = dialect == Dialect::Sqlite;
        let mut taken = HashSet::new();
        let mut new_column = |name: &str, kind| TableColumn {
            name: dialect.free_name(name, &mut taken),
            kind,
            declared: dialect.declared(kind).to_owned(),
        };

        // The columns of the source come first, so that they keep their names.
        let mut columns = Vec::new();
        for source in &shape.columns {
            let mut column = new_column(&source.name, source.kind);
            if let Some(width @ 1..=MAX_WIDTH) = shape.widths.get(&source.name)
                && column.kind == ColumnType::Text
            {
                let type_name = if is_sqlite {
                    "TEXT"
                } else {
                    "character varying"
                };
                column.declared = format!("{type_name}({width})");
            }
            columns.push(column);
        }

        // If no column of the source has the ids, they get a new first column.
        let source_id = match &shape.key {
            TableKey::Column(name) => shape.columns.iter().position(|column| column.name == *name),
            _ => None,
        };
        let is_id_added = source_id.is_none();
        if is_id_added {
            let id_column = match &shape.key {
                TableKey::Whole(name) => {
                    let default = if is_sqlite { "fid" } else { "id" };
                    new_column(name.as_deref().unwrap_or(default), ColumnType::Int64)
                }
                _ => new_column("id", ColumnType::Text),
            };
            columns.insert(0, id_column);
        }
        let id = source_id.unwrap_or(0);

        // Programs do not show the key of a GeoPackage among its fields, so a column stays a field.
        let can_be_fid = columns[id].is_integer()
            && (is_id_added || columns[id].name.eq_ignore_ascii_case("fid"));
        let (key_name, key_index) = if !is_sqlite || can_be_fid {
            (columns[id].name.clone(), Some(id))
        } else {
            (new_column("fid", ColumnType::Int64).name, None)
        };
        // SQLite makes a primary key the rowid only if its type is exactly `INTEGER`.
        if is_sqlite && can_be_fid {
            "INTEGER".clone_into(&mut columns[id].declared);
        }

        let geometry_name = shape.geometry_name.as_deref().unwrap_or("geom");
        Self {
            geometry: new_column(geometry_name, ColumnType::Binary).name,
            has_geometry: !shape.lacks_geometry,
            column_indices: shape
                .columns
                .iter()
                .map(|column| column.name.clone())
                .zip(usize::from(is_id_added)..)
                .collect(),
            id,
            is_id_added,
            dialect,
            columns,
            key_name,
            key_index,
        }
    }

    /// Returns the name of the geometry column, if the table has one.
    pub(crate) fn geometry_name(&self) -> Option<&str> {
        self.has_geometry.then_some(&self.geometry)
    }

    pub(crate) fn id_column(&self) -> &TableColumn {
        &self.columns[self.id]
    }

    /// Returns the index of the column of a property.
    pub(crate) fn index_of(&self, property: &str) -> Option<usize> {
        self.column_indices.get(property).copied()
    }

    /// Returns whether the column with this name holds a property of the source.
    pub(crate) fn is_source_column(&self, name: &str) -> bool {
        self.columns
            .iter()
            .skip(usize::from(self.is_id_added))
            .any(|column| column.name == name)
    }

    /// Returns the value of a row for each column. Times and nested values are text.
    pub(crate) fn values<'a>(&self, row: &'a TableRow) -> Result<Vec<Cell<'a>>, Fault> {
        let mut values = Vec::with_capacity(self.columns.len());
        if self.is_id_added {
            values.push(self.id_of(row)?);
        }

        let style = match self.dialect {
            Dialect::Sqlite => TimeStyle::GeoPackage,
            Dialect::Postgres => TimeStyle::Postgres,
        };
        let columns = &self.columns[values.len()..];
        values.extend(row.cells().zip(columns).map(|(value, column)| {
            match value {
                // A GeoPackage has long numbers in a column of integers or of text.
                Cell::Decimal(digits) if column.kind == ColumnType::Int64 => {
                    without_last_zeros(&digits)
                        .parse()
                        .map_or(Cell::Null, Cell::Whole)
                }
                Cell::Decimal(digits) if column.kind == ColumnType::Text && digits != "NaN" => {
                    Cell::Text(digits)
                }
                Cell::Whole(number) if column.kind == ColumnType::Text => {
                    Cell::Text(number.to_string().into())
                }
                Cell::Date(_) | Cell::Time(_) | Cell::Moment { .. } => {
                    let mut text = Vec::with_capacity(32);
                    value.write_time(style, &mut text);
                    Cell::Text(String::from_utf8(text).unwrap_or_default().into())
                }
                Cell::Json(_) | Cell::Nested(..) => {
                    Cell::Text(JsonWriter::new(Spelling::Copy).text(&value).into())
                }
                Cell::Single(number) => Cell::Real(number.into()),
                other => other,
            }
        }));
        Ok(values)
    }

    fn id_of<'a>(&self, row: &'a TableRow) -> Result<Cell<'a>, Fault> {
        let TableColumn { name, kind, .. } = self.id_column();
        if *kind == ColumnType::Text {
            return Ok(Cell::Text((&row.id).into()));
        }
        let number = row.id.parse::<i64>().map_err(|_| {
            let id = &row.id;
            let detail = message!("cannot write the feature {id:?}: its id for the column {name:?} is no {kind}; hint: push the dataset again");
            Fault::new(FaultKind::Mismatch, detail)
        })?;
        Ok(Cell::Whole(number.into()))
    }

    /// Returns the descriptions of the columns that the table has, by the names that they have here.
    pub(crate) fn column_descriptions(
        &self,
        description: &TableDescription,
    ) -> BTreeMap<String, ColumnDescription> {
        description
            .columns
            .iter()
            .filter_map(|(name, column)| {
                let is_added = *name == self.key_name || self.geometry_name() == Some(name);
                let name_here = match self.index_of(name) {
                    Some(index) => &self.columns[index].name,
                    None if is_added => name,
                    None => return None,
                };
                Some((name_here.clone(), column.clone()))
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn free_names(dialect: Dialect, names: &[&str]) -> Vec<String> {
        let mut taken = HashSet::new();
        names
            .iter()
            .map(|name| dialect.free_name(name, &mut taken))
            .collect()
    }

    #[test]
    fn a_name_that_the_database_cannot_tell_apart_gets_a_number() {
        let names = ["name", "Name", "xmin", ""];
        assert_eq!(
            free_names(Dialect::Sqlite, &names),
            ["name", "Name_2", "xmin", "_1"]
        );
        assert_eq!(
            free_names(Dialect::Postgres, &names),
            ["name", "Name", "xmin_2", "_1"]
        );
    }

    #[test]
    fn a_long_name_is_cut_between_characters_and_keeps_its_number() {
        let long = "ä".repeat(40);
        let expected = ["ä".repeat(31), "ä".repeat(30) + "_2"];
        assert_eq!(free_names(Dialect::Postgres, &[&long, &long]), expected);
    }
}
