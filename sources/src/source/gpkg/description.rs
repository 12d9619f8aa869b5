//! Reads what explains a table of a GeoPackage.

use geoclaim_common::{Message, values::parse_time};
use geoclaim_table::description::{
    ColumnDescription, DomainRule, LayerStyle, MetadataDocument, TableDescription, ValueDomain,
    has_stamp_of, without_stamp,
};
use rusqlite::{Result, Row, types::ValueRef};

use super::{damaged, table::GpkgTable};

/// Selects the rows about one table.
const OF_TABLE: &str = "WHERE table_name = ?1 COLLATE NOCASE";

/// Returns a value as text. Programs differ in the columns that they give these tables, and in their types.
fn optional_text(row: &Row<'_>, column: &str) -> Option<String> {
    match row.get_ref(column).ok()? {
        ValueRef::Null => None,
        ValueRef::Integer(number) => Some(number.to_string()),
        ValueRef::Real(number) => Some(number.to_string()),
        ValueRef::Text(bytes) | ValueRef::Blob(bytes) => {
            Some(String::from_utf8_lossy(bytes).into_owned())
        }
    }
}

fn text(row: &Row<'_>, column: &str) -> String {
    optional_text(row, column).unwrap_or_default()
}

fn flag(row: &Row<'_>, column: &str) -> Option<bool> {
    optional_text(row, column).map(|value| value.starts_with(['1', 't', 'T']))
}

fn style_of(row: &Row<'_>) -> LayerStyle {
    LayerStyle {
        name: text(row, "styleName"),
        description: text(row, "description"),
        is_default: flag(row, "useAsDefault").unwrap_or(false),
        qml: text(row, "styleQML"),
        sld: text(row, "styleSLD"),
    }
}

/// Returns the time that ranks a style. A default has none, because QGIS takes the first of several
/// defaults in a GeoPackage.
fn time_of_style(row: &Row<'_>) -> Option<i128> {
    if flag(row, "useAsDefault") == Some(true) {
        return None;
    }
    parse_time(&text(row, "update_time"))?.instant()
}

impl GpkgTable {
    pub(in crate::source) fn description(&self) -> Result<TableDescription, Message> {
        self.read_description().map_err(damaged)
    }

    /// Returns whether its description names a release of a dataset, as that of a pulled or exported layer does.
    pub(in crate::source) fn is_copy_of(&self, dataset: &str) -> Result<bool, Message> {
        let texts = self
            .query_optional_table("gpkg_contents", OF_TABLE, &self.name, |row| {
                text(row, "description")
            })
            .map_err(damaged)?;
        Ok(texts.iter().any(|text| has_stamp_of(text, dataset)))
    }

    /// Reads rows of a table that a file need not have. `clause` follows its name in the query, and
    /// has `value` as its parameter.
    fn query_optional_table<T>(
        &self,
        table: &str,
        clause: &str,
        value: &str,
        read: impl Fn(&Row<'_>) -> T,
    ) -> Result<Vec<T>> {
        if !self.connection.table_exists(None, table)? {
            return Ok(Vec::new());
        }
        let mut query = self
            .connection
            .prepare(&format!("SELECT * FROM {table} {clause}"))?;
        query.query_map([value], |row| Ok(read(row)))?.collect()
    }

    /// Reads the title, the column descriptions with their domains, the metadata documents and the
    /// QGIS styles of the table.
    fn read_description(&self) -> Result<TableDescription> {
        let mut description = TableDescription::default();
        let mut contents =
            self.query_optional_table("gpkg_contents", OF_TABLE, &self.name, |row| {
                ["identifier", "description"].map(|column| text(row, column))
            })?;
        if let Some([title, text]) = contents.pop() {
            description.about.description = without_stamp(&text).to_owned();
            if title != self.name {
                description.about.title = title;
            }
        }

        let columns =
            self.query_optional_table("gpkg_data_columns", OF_TABLE, &self.name, |row| {
                [
                    "column_name",
                    "name",
                    "title",
                    "description",
                    "constraint_name",
                ]
                .map(|column| text(row, column))
            })?;
        for [name, alias, title, comment, domain] in columns {
            let column = ColumnDescription {
                alias: if alias == name { String::new() } else { alias },
                title,
                comment,
                domain: self.domain(domain)?,
            };
            if column != ColumnDescription::default()
                && let Some(name) = self.published_name(name)
            {
                description.columns.insert(name, column);
            }
        }

        description.documents = self.documents()?;
        description.styles = self.styles()?;
        Ok(description)
    }

    /// Returns the name that a described column has in the schema; `None` if the table lacks it.
    fn published_name(&self, name: String) -> Option<String> {
        match self
            .columns
            .iter()
            .find(|column| column.stored_name.eq_ignore_ascii_case(&name))
        {
            Some(column) => Some(column.schema.name.clone()),
            None => (name == self.key_name || name == self.geometry).then_some(name),
        }
    }

    fn domain(&self, name: String) -> Result<Option<ValueDomain>> {
        let rules = self.rules_of(&name)?;
        let about = self
            .rules_of(&ValueDomain::name_of_description(&name))?
            .pop();
        Ok((!rules.is_empty()).then(|| ValueDomain {
            description: about.and_then(|rule| rule.label).unwrap_or_default(),
            name,
            rules,
        }))
    }

    fn rules_of(&self, constraint: &str) -> Result<Vec<DomainRule>> {
        const NAMED: &str = "WHERE constraint_name = ?1 ORDER BY rowid";
        self.query_optional_table("gpkg_data_column_constraints", NAMED, constraint, |row| {
            DomainRule {
                kind: text(row, "constraint_type"),
                value: optional_text(row, "value"),
                label: optional_text(row, "description"),
                ends: ["min", "max"].map(|column| optional_text(row, column)),
                has_ends: ["min_is_inclusive", "max_is_inclusive"].map(|column| flag(row, column)),
            }
        })
    }

    /// Returns the metadata documents that refer to the whole file or to this table.
    fn documents(&self) -> Result<Vec<MetadataDocument>> {
        const OF_FILE_OR_TABLE: &str = "AS reference JOIN gpkg_metadata AS document ON document.id = md_file_id
            WHERE lower(reference_scope) = 'geopackage' OR (lower(reference_scope) = 'table' AND table_name = ?1 COLLATE NOCASE)
            ORDER BY document.id";
        if !self.connection.table_exists(None, "gpkg_metadata")? {
            return Ok(Vec::new());
        }

        self.query_optional_table(
            "gpkg_metadata_reference",
            OF_FILE_OR_TABLE,
            &self.name,
            |row| MetadataDocument {
                is_of_file: !text(row, "reference_scope").eq_ignore_ascii_case("table"),
                scope: text(row, "md_scope"),
                standard: text(row, "md_standard_uri"),
                mime_type: text(row, "mime_type"),
                text: MetadataDocument::restamped(&text(row, "metadata"), ""),
            },
        )
    }

    fn styles(&self) -> Result<Vec<LayerStyle>> {
        const OF_LAYER: &str = "WHERE f_table_name = ?1 COLLATE NOCASE ORDER BY rowid";
        let styles = self.query_optional_table("layer_styles", OF_LAYER, &self.name, |row| {
            (style_of(row), time_of_style(row))
        })?;
        Ok(LayerStyle::with_one_default(styles))
    }
}
