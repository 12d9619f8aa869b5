//! Reads what explains a table of a GeoPackage.

use geoclaim_common::values::parse_time;
use geoclaim_table::description::{
    ColumnDescription, DomainRule, LayerStyle, MetadataDocument, TableDescription, ValueDomain,
    has_stamp_of, without_stamp,
};
use rusqlite::{Result, Row, types::ValueRef};

use super::{damaged, table::GpkgTable};

/// Returns a value as text. Programs differ in the columns that they give these tables, and in their types.
fn optional(row: &Row<'_>, column: &str) -> Option<String> {
    match row.get_ref(column).ok()? {
        ValueRef::Null => None,
        ValueRef::Integer(it) => Some(it.to_string()),
        ValueRef::Real(it) => Some(it.to_string()),
        ValueRef::Text(it) | ValueRef::Blob(it) => Some(String::from_utf8_lossy(it).into_owned()),
    }
}

fn text(row: &Row<'_>, column: &str) -> String {
    optional(row, column).unwrap_or_default()
}

fn flag(row: &Row<'_>, column: &str) -> Option<bool> {
    optional(row, column).map(|it| it.starts_with(['1', 't', 'T']))
}

impl GpkgTable {
    pub(in crate::source) fn description(&self) -> Result<TableDescription, String> {
        self.read_description().map_err(damaged)
    }

    /// Returns whether its description names a release of a dataset, as that of a pulled or exported layer does.
    pub(in crate::source) fn is_copy_of(&self, dataset: &str) -> Result<bool, String> {
        let own = ("WHERE table_name = ?1 COLLATE NOCASE", &*self.name);
        let texts = self.rows_of("gpkg_contents", own, |row| text(row, "description"));
        let texts = texts.map_err(damaged)?;
        Ok(texts.iter().any(|text| has_stamp_of(text, dataset)))
    }

    /// Reads rows of a table that a file need not have. `rest` follows its name in the query, and has one parameter.
    fn rows_of<T>(
        &self,
        table: &str,
        (rest, value): (&str, &str),
        read: impl Fn(&Row<'_>) -> T,
    ) -> Result<Vec<T>> {
        if !self.connection.table_exists(None, table)? {
            return Ok(Vec::new());
        }
        let query = format!("SELECT * FROM {table} {rest}");
        let mut query = self.connection.prepare(&query)?;
        query.query_map([value], |row| Ok(read(row)))?.collect()
    }

    fn read_description(&self) -> Result<TableDescription> {
        let own = ("WHERE table_name = ?1 COLLATE NOCASE", &*self.name);
        let mut description = TableDescription::default();
        let texts = |row: &Row<'_>| ["identifier", "description"].map(|it| text(row, it));
        if let Some([title, text]) = self.rows_of("gpkg_contents", own, texts)?.pop() {
            description.about.description = without_stamp(&text).to_owned();
            if title != self.name {
                description.about.title = title;
            }
        }
        let texts = |row: &Row<'_>| {
            let all = [
                "column_name",
                "name",
                "title",
                "description",
                "constraint_name",
            ];
            all.map(|it| text(row, it))
        };
        for [name, alias, title, comment, domain] in
            self.rows_of("gpkg_data_columns", own, texts)?
        {
            let column = ColumnDescription {
                alias: Some(alias).filter(|it| *it != name).unwrap_or_default(),
                title,
                comment,
                domain: self.domain(domain)?,
            };
            let found = self
                .columns
                .iter()
                .find(|it| it.0.eq_ignore_ascii_case(&name));
            let is_of_table = [&self.key_name, &self.geometry].contains(&&name);
            let name = found
                .map(|it| it.1.name.clone())
                .or(is_of_table.then_some(name));
            if let Some(name) = name.filter(|_| column != ColumnDescription::default()) {
                description.columns.insert(name, column);
            }
        }
        description.documents = self.documents()?;
        description.styles = self.styles()?;
        Ok(description)
    }

    fn domain(&self, name: String) -> Result<Option<ValueDomain>> {
        let rules_of = |name: &str| {
            let named = ("WHERE constraint_name = ?1 ORDER BY rowid", name);
            self.rows_of("gpkg_data_column_constraints", named, |row| DomainRule {
                kind: text(row, "constraint_type"),
                value: optional(row, "value"),
                label: optional(row, "description"),
                ends: ["min", "max"].map(|it| optional(row, it)),
                has_ends: ["min_is_inclusive", "max_is_inclusive"].map(|it| flag(row, it)),
            })
        };
        let rules = rules_of(&name)?;
        let about = rules_of(&ValueDomain::name_of_description(&name))?.pop();
        Ok((!rules.is_empty()).then(|| ValueDomain {
            description: about.and_then(|it| it.label).unwrap_or_default(),
            name,
            rules,
        }))
    }

    fn documents(&self) -> Result<Vec<MetadataDocument>> {
        const OWN: &str = "AS reference JOIN gpkg_metadata AS document ON document.id = md_file_id
            WHERE lower(reference_scope) = 'geopackage' OR (lower(reference_scope) = 'table' AND table_name = ?1 COLLATE NOCASE)
            ORDER BY document.id";
        if !self.connection.table_exists(None, "gpkg_metadata")? {
            return Ok(Vec::new());
        }
        let document = |row: &Row<'_>| MetadataDocument {
            is_of_file: !text(row, "reference_scope").eq_ignore_ascii_case("table"),
            scope: text(row, "md_scope"),
            standard: text(row, "md_standard_uri"),
            mime_type: text(row, "mime_type"),
            text: MetadataDocument::restamped(&text(row, "metadata"), ""),
        };
        self.rows_of("gpkg_metadata_reference", (OWN, &self.name), document)
    }

    fn styles(&self) -> Result<Vec<LayerStyle>> {
        let own = (
            "WHERE f_table_name = ?1 COLLATE NOCASE ORDER BY rowid",
            &*self.name,
        );
        let style = |row: &Row<'_>| LayerStyle {
            name: text(row, "styleName"),
            description: text(row, "description"),
            is_default: flag(row, "useAsDefault").unwrap_or(false),
            qml: text(row, "styleQML"),
            sld: text(row, "styleSLD"),
        };
        // Of several defaults, QGIS takes the first one of a GeoPackage.
        let time = |row: &Row<'_>| match flag(row, "useAsDefault") {
            Some(true) => None,
            _ => parse_time(&text(row, "update_time"))?.instant(),
        };
        let styles = self.rows_of("layer_styles", own, |row| (style(row), time(row)))?;
        Ok(LayerStyle::with_one_default(styles))
    }
}
