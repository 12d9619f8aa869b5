//! What explains a table to people: its title and licence, its columns, and its QGIS styles.
//!
//! Sources give these types, a release stores them as JSON, and each kind of copy has its own
//! fields for them.

mod connection;
mod credentials;
mod documents;
mod parameters;
mod parquet;
mod style;
mod xml;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use documents::MetadataDocument;
pub use style::LayerStyle;

/// Tables from which QGIS takes styles, projects and forms. All of these can have code.
const TABLES_OF_QGIS: [&str; 4] = [
    "layer_styles",
    "qgis_projects",
    "qgis_layer_metadata",
    "qgis_editor_widget_styles",
];

/// Returns whether QGIS would take a table with this name for one of its own.
pub fn is_table_of_qgis(name: &str) -> bool {
    TABLES_OF_QGIS
        .iter()
        .any(|table| table.eq_ignore_ascii_case(name))
}

/// Starts of the line of a comment that has the licence. The first one is written.
const LICENCE_LABELS: &[&str] = &["Licence:", "License:"];

/// Start of the line of a comment that has the attribution.
const ATTRIBUTION_LABELS: &[&str] = &["Attribution:"];

/// Title, description, licence and attribution of a dataset or a table. An empty text is an absent
/// one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct About {
    /// Name for people.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub title: String,
    /// What the data are.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// Terms of their use.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub licence: String,
    /// Whom a user must credit.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub attribution: String,
}

/// All that explains one table.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct TableDescription {
    /// Its own texts.
    pub about: About,
    /// Metadata of a GeoPackage, for the table and for its whole file.
    pub documents: Vec<MetadataDocument>,
    /// By the names that the columns have in the source.
    pub columns: BTreeMap<String, ColumnDescription>,
    /// Its styles, each with another name.
    pub styles: Vec<LayerStyle>,
    /// Tables with more of it that the reader of the source may not read.
    #[serde(skip)]
    pub unreadable: Vec<String>,
}

/// What explains a column. An empty text is an absent one.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ColumnDescription {
    /// Name that programs show instead of its own.
    pub alias: String,
    /// A longer name, which only a GeoPackage has.
    pub title: String,
    /// What its values mean.
    pub comment: String,
    /// The values that it may have.
    pub domain: Option<ValueDomain>,
}

/// Named set of values, as a GeoPackage has it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ValueDomain {
    /// Columns that share the domain have the same name here.
    pub name: String,
    /// What it is for.
    pub description: String,
    /// One rule for each coded value, or one range, or one pattern.
    pub rules: Vec<DomainRule>,
}

/// A row of `gpkg_data_column_constraints`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct DomainRule {
    /// `enum`, `range` or `glob`.
    pub kind: String,
    /// The code or the pattern.
    pub value: Option<String>,
    /// What people see instead of a code.
    pub label: Option<String>,
    /// Lower and upper end of a range. They are texts, because they can be infinite.
    pub ends: [Option<String>; 2],
    /// Whether each end belongs to the range.
    pub has_ends: [Option<bool>; 2],
}

impl About {
    /// Returns whether it has no text.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the title, the description, the licence and the attribution.
    #[doc(hidden)]
    pub fn texts(&self) -> [&String; 4] {
        [
            &self.title,
            &self.description,
            &self.licence,
            &self.attribution,
        ]
    }

    /// Takes the texts in the order of [`Self::texts`].
    #[doc(hidden)]
    pub fn of([title, description, licence, attribution]: [String; 4]) -> Self {
        Self {
            title,
            description,
            licence,
            attribution,
        }
    }

    /// Returns its texts, and those of another one where it has none.
    #[must_use]
    pub fn or(&self, other: &Self) -> Self {
        let preferred = self.texts();
        let fallback = other.texts();
        Self::of(std::array::from_fn(|index| {
            if preferred[index].is_empty() {
                fallback[index].clone()
            } else {
                preferred[index].clone()
            }
        }))
    }

    /// Returns only the licence and the attribution.
    #[must_use]
    pub fn rights(&self) -> Self {
        Self {
            title: String::new(),
            description: String::new(),
            ..self.clone()
        }
    }

    /// Reads the comment of a table. All of it stays the description.
    pub fn of_comment(comment: &str) -> Self {
        let description = without_stamp(comment);
        let [licence, attribution] = [LICENCE_LABELS, ATTRIBUTION_LABELS].map(|labels| {
            description
                .lines()
                .find_map(|line| value_in(line, labels))
                .unwrap_or_default()
                .to_owned()
        });
        Self::of([String::new(), description.to_owned(), licence, attribution])
    }

    /// Returns all texts as the comment of a table.
    pub fn comment(&self) -> String {
        let stated = Self::of_comment(&self.description);
        let mut lines = Vec::new();
        for (labels, text, stated_text) in [
            (LICENCE_LABELS, &self.licence, &stated.licence),
            (ATTRIBUTION_LABELS, &self.attribution, &stated.attribution),
        ] {
            if !text.is_empty() && text != stated_text {
                lines.push(format!("{} {text}", labels[0]));
            }
        }
        paragraphs(&[&self.title, &self.description, &lines.join("\n")])
    }

    /// Returns whether a line of a comment has a licence or an attribution that these texts
    /// replace.
    fn replaces_line(&self, line: &str) -> bool {
        (!self.licence.is_empty() && value_in(line, LICENCE_LABELS).is_some())
            || (!self.attribution.is_empty() && value_in(line, ATTRIBUTION_LABELS).is_some())
    }
}

/// Returns the rest of a line that starts with one of the labels.
fn value_in<'a>(line: &'a str, labels: &[&str]) -> Option<&'a str> {
    labels
        .iter()
        .find_map(|label| line.trim().strip_prefix(label))
        .map(str::trim)
}

fn paragraphs(texts: &[&str]) -> String {
    texts
        .iter()
        .copied()
        .filter(|text| !text.is_empty())
        .collect::<Vec<_>>()
        .join("\n\n")
}

/// Returns the line with which the description of a layer names its release. `time` is in
/// RFC 3339.
pub fn stamp(dataset: &str, release: u64, time: &str) -> String {
    let date = time.split('T').next().unwrap_or_default();
    format!("Release {release} of {dataset}, {date}.")
}

/// Returns a description that ends with a [`stamp`].
pub fn with_stamp(text: &str, stamp: &str) -> String {
    paragraphs(&[text, stamp])
}

/// Returns a description without the [`stamp`] at its end.
pub fn without_stamp(text: &str) -> &str {
    let (before, last) = text.rsplit_once("\n\n").unwrap_or(("", text));
    if is_stamp(last) { before } else { text }
}

fn is_stamp(paragraph: &str) -> bool {
    let words: Vec<&str> = paragraph.split(' ').collect();
    let ["Release", number, "of", name, date] = words[..] else {
        return false;
    };
    number.parse::<u64>().is_ok()
        && name.ends_with(',')
        && date.strip_suffix('.').is_some_and(|date| {
            date.bytes()
                .all(|byte| byte.is_ascii_digit() || byte == b'-')
        })
}

/// Returns whether a description ends with the [`stamp`] of a dataset.
pub fn has_stamp_of(text: &str, dataset: &str) -> bool {
    text[without_stamp(text).len()..].contains(&format!(" of {dataset}, "))
}

impl ValueDomain {
    /// Returns the name of the constraint in which GDAL keeps the description of a domain.
    pub fn name_of_description(domain: &str) -> String {
        format!("_{domain}_domain_description")
    }

    /// Returns each code with its label.
    pub(crate) fn codes(&self) -> impl Iterator<Item = (&str, &str)> {
        self.rules
            .iter()
            .filter(|rule| rule.kind == "enum")
            .filter_map(|rule| {
                let value = rule.value.as_deref()?;
                Some((value, rule.label.as_deref().unwrap_or(value)))
            })
    }
}

impl TableDescription {
    /// Returns whether it explains nothing.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns its texts, and those of its documents where it has none.
    pub fn full_about(&self) -> About {
        self.about
            .or(&self.stated(false))
            .or(&self.stated(true).rights())
    }

    /// Replaces the texts of the table by the non-empty ones of `overrides`, also in its documents.
    /// Licence and attribution lines in the description that these supersede are removed.
    pub fn overrule(&mut self, overrides: &About) {
        let lines = self.about.description.lines();
        if lines.clone().any(|line| overrides.replaces_line(line)) {
            let remaining = lines
                .filter(|line| !overrides.replaces_line(line))
                .collect::<Vec<_>>()
                .join("\n");
            remaining.trim().clone_into(&mut self.about.description);
        }

        self.about = overrides.or(&self.about);
        self.replace_document_texts(false, overrides);
        self.replace_document_texts(true, &overrides.rights());
    }

    /// Removes all credentials, and all that concerns the left-out `columns`. A document of the
    /// whole file is removed if it names one of the columns `of_file`. Returns a sentence for each
    /// style or document that is removed.
    ///
    /// `kept` are the other columns of the table, whose names can contain those of the left-out ones.
    pub fn leave_out(
        &mut self,
        columns: &[String],
        of_file: &[String],
        kept: &[String],
    ) -> Vec<String> {
        self.remove_credentials();
        self.columns.retain(|name, _| !columns.contains(name));

        let mut losses = Vec::new();
        self.styles.retain_mut(|style| {
            let Some(column) = style.leave_out(columns, kept) else {
                return true;
            };
            losses.push(format!(
                "the style {:?} names the left-out column {column:?}",
                style.name
            ));
            false
        });

        self.documents.retain(|document| {
            let columns = if document.is_of_file {
                of_file
            } else {
                columns
            };
            let Some(column) = columns
                .iter()
                .find(|column| xml::mentions(&document.text, column, kept))
            else {
                return true;
            };
            losses.push(format!(
                "a document of metadata names the left-out column {column:?}"
            ));
            false
        });
        losses
    }

    /// Returns the kinds of things that it has, for a message.
    pub fn kinds(&self) -> impl Iterator<Item = &'static str> + use<> {
        let about = self.full_about();
        let any_column = |test: fn(&ColumnDescription) -> bool| self.columns.values().any(test);
        let kinds = [
            ("titles", !about.title.is_empty()),
            ("descriptions", !about.description.is_empty()),
            ("a licence", !about.licence.is_empty()),
            ("an attribution", !about.attribution.is_empty()),
            ("metadata", !self.documents.is_empty()),
            (
                "aliases",
                any_column(|column| !(column.alias.is_empty() && column.title.is_empty())),
            ),
            ("comments", any_column(|column| !column.comment.is_empty())),
            ("coded values", any_column(|column| column.domain.is_some())),
            ("styles", !self.styles.is_empty()),
        ];
        kinds
            .into_iter()
            .filter_map(|(kind, is_present)| is_present.then_some(kind))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stamp_is_found_again_and_other_last_lines_are_not() {
        let stamp = stamp("town", 12, "2026-03-01T23:59:59.5Z");
        assert_eq!(stamp, "Release 12 of town, 2026-03-01.");
        for text in ["", "Parcels", "One\n\nRelease 2 of many, soon."] {
            assert_eq!(without_stamp(&with_stamp(text, &stamp)), text);
            assert_eq!(without_stamp(text), text);
        }
    }

    #[test]
    fn a_given_licence_replaces_the_line_of_a_comment() {
        let comment = "Parcels\nLicense: CC0\nAttribution: The town";
        let mut table = TableDescription {
            about: About::of_comment(comment),
            ..TableDescription::default()
        };
        assert_eq!(table.about.comment(), comment);
        table.overrule(&About::of(["", "", "ODbL", ""].map(str::to_owned)));
        assert_eq!(
            table.about.comment(),
            "Parcels\nAttribution: The town\n\nLicence: ODbL"
        );
    }
}
