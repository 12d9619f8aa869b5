//! Styles of QGIS: what a release leaves out of them, and what a copy does.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{
    ColumnDescription,
    xml::{self, XmlElement, escape},
};

/// Elements that QGIS writes for each column, with its name in the attribute `field` or `name`.
const OF_COLUMNS: [&str; 9] = [
    "field",
    "alias",
    "default",
    "constraint",
    "column",
    "policy",
    "widget",
    "edittype",
    "attributeEditorField",
];

/// Elements that run a program or a script, or load a form that can, in lower case.
const CODE: [&str; 11] = [
    "actionsetting",
    "attributeeditoraction",
    "attributeeditorhtmlelement",
    "attributeeditorqmlelement",
    "annotationform",
    "editform",
    "editforminit",
    "editforminitcode",
    "editforminitcodesource",
    "editforminitfilepath",
    "maptip",
];

/// A row of `layer_styles`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LayerStyle {
    /// Its name in QGIS.
    pub name: String,
    /// What it is for.
    pub description: String,
    /// Whether QGIS applies it to a new layer.
    pub is_default: bool,
    /// The style itself.
    pub qml: String,
    /// The same for other programs; can be empty.
    pub sld: String,
}

/// Returns whether an element of [`CODE`] has more than QGIS writes for a layer without any.
fn is_active(element: &XmlElement) -> bool {
    let text = element.text.trim();
    match &*element.name.to_lowercase() {
        "editforminitcodesource" => !["", "0"].contains(&text),
        "editforminitcode" => !is_example(text),
        "editforminit" | "editforminitfilepath" | "editform" | "annotationform" | "maptip" => {
            !text.is_empty()
        }
        _ => true,
    }
}

/// Returns whether Python code is no more than the example that QGIS writes into each style.
fn is_example(code: &str) -> bool {
    const LINES: [&str; 6] = [
        "",
        "# -*- coding: utf-8 -*-",
        "from qgis.PyQt.QtWidgets import QWidget",
        "def my_form_open(dialog, layer, feature):",
        "geom = feature.geometry()",
        r#"control = dialog.findChild(QWidget, "MyLineEdit")"#,
    ];
    // Its docstring is translated.
    let outside = code.split(r#"""""#).step_by(2);
    outside
        .flat_map(str::lines)
        .all(|line| LINES.contains(&line.trim()))
}

impl LayerStyle {
    /// Removes the entries of some columns. Returns one of them that it still names. `kept` are the other columns.
    pub(super) fn leave_out<'c>(
        &mut self,
        columns: &'c [String],
        kept: &[String],
    ) -> Option<&'c String> {
        let all = xml::elements(&self.qml).unwrap_or_default();
        let mut kept = kept.to_vec();
        let mut edits = Vec::new();
        for element in all.iter().filter(|it| OF_COLUMNS.contains(&&*it.name)) {
            let column = match element.get("field") {
                "" => element.get("name"),
                field => field,
            };
            if columns.iter().any(|it| it == column) {
                edits.push(element.removal());
            } else {
                kept.push(column.to_owned());
            }
        }
        let named_in = |text: &str| columns.iter().find(|it| xml::mentions(text, it, &kept));
        // QGIS writes these unasked, and does without them.
        let optional = all.iter().filter(|it| {
            it.name == "previewExpression"
                || (it.name == "editforminitcode" && is_example(&it.text))
        });
        edits.extend(
            optional
                .filter(|it| named_in(&it.text).is_some())
                .map(XmlElement::removal),
        );
        self.qml = xml::edited(&self.qml, edits);
        let texts = [&self.qml, &self.sld, &self.name, &self.description];
        texts.into_iter().map(String::as_str).find_map(named_in)
    }

    /// Returns the style without anything that can run code, and whether it had some. The result is `None` for a
    /// style that cannot be checked.
    pub fn without_code(&self) -> Option<(Self, bool)> {
        let all = xml::elements(&self.qml)?;
        let is_code = |it: &&XmlElement| CODE.contains(&&*it.name.to_lowercase());
        let code = all.iter().filter(is_code);
        // QGIS also takes the text of the children of an element.
        let mut parents = all.iter().filter_map(|it| it.parent);
        let has_code = code.clone().any(is_active) || parents.any(|at| is_code(&&all[at]));
        let mut style = self.clone();
        if has_code {
            style.qml = xml::edited(&self.qml, code.map(XmlElement::removal).collect());
        }
        if xml::elements(&self.sld).is_none() {
            style.sld.clear();
        }
        Some((style, has_code))
    }

    /// Makes the style that QGIS loads for a layer its only default. `styles` have the times of their last change.
    ///
    /// QGIS takes a default, or else the newest style. All styles of a copy have the time of its pull.
    pub fn with_one_default(styles: Vec<(Self, Option<i128>)>) -> Vec<Self> {
        let rank = |at: &usize| (styles[*at].0.is_default, styles[*at].1);
        // Of equal ones, `max_by_key` returns the last, and QGIS the first.
        let loaded = (0..styles.len()).rev().max_by_key(rank);
        let mut styles = Vec::from_iter(styles.into_iter().map(|(style, _)| style));
        if styles.len() > 1 {
            for (at, style) in styles.iter_mut().enumerate() {
                style.is_default = Some(at) == loaded;
            }
        }
        styles
    }

    /// Returns a default style that changes nothing.
    pub fn plain() -> Self {
        Self {
            name: "columns".to_owned(),
            description: "Aliases and coded values".to_owned(),
            is_default: true,
            qml: "<!DOCTYPE qgis PUBLIC 'http://mrcc.com/qgis.dtd' 'SYSTEM'>\n<qgis version=\"3.22.0\"></qgis>".to_owned(),
            sld: String::new(),
        }
    }

    /// Adds the aliases and the coded values of the columns for which the style has none.
    pub fn add_columns(&mut self, columns: &BTreeMap<String, ColumnDescription>) {
        let Some(all) = xml::elements(&self.qml) else {
            return;
        };
        let child = |parent: Option<usize>, name: &str, attribute: &str, value: &str| {
            let is_it = |it: &XmlElement| it.name == name && it.get(attribute) == value;
            all.iter()
                .position(|it| parent.is_some() && it.parent == parent && is_it(it))
        };
        let lists = ["aliases", "fieldConfiguration"];
        let [aliases, fields] = lists.map(|it| child(Some(0), it, "", ""));
        let mut edits = Vec::new();
        let mut added = [String::new(), String::new()];
        for (name, column) in columns {
            let old = child(aliases, "alias", "field", name);
            if !column.alias.is_empty() && old.is_none_or(|at| all[at].get("name").is_empty()) {
                edits.extend(old.map(|at| all[at].removal()));
                let [name, alias] = [name, &column.alias].map(escape);
                added[0] += &format!(r#"<alias field="{name}" name="{alias}"/>"#);
            }
            let old = child(fields, "field", "name", name);
            let has_none = old.is_none() || child(old, "editWidget", "type", "").is_some();
            if let Some(field) = value_map(name, column).filter(|_| has_none) {
                edits.extend(old.map(|at| all[at].removal()));
                added[1] += &field;
            }
        }
        let mut new_lists = String::new();
        for ((name, list), added) in lists.iter().zip([aliases, fields]).zip(&added) {
            match list {
                _ if added.is_empty() => {}
                Some(at) => edits.push(all[at].addition(added)),
                None => new_lists += &format!("<{name}>{added}</{name}>"),
            }
        }
        edits.extend((!new_lists.is_empty()).then(|| all[0].addition(&new_lists)));
        let categories = all[0].get("styleCategories");
        let is_limited = !edits.is_empty() && !["", "AllStyleCategories"].contains(&categories);
        self.qml = xml::edited(&self.qml, edits);
        if is_limited {
            let [old, new] =
                ["", "|Fields|Forms"].map(|it| format!(r#"styleCategories="{categories}{it}""#));
            self.qml = self.qml.replacen(&old, &new, 1);
        }
    }
}

/// Returns the entry with which QGIS shows the labels of coded values.
fn value_map(name: &str, column: &ColumnDescription) -> Option<String> {
    let codes = String::from_iter(column.domain.as_ref()?.codes().map(|(value, label)| {
        let [value, label] = [value, label].map(escape);
        format!(
            r#"<Option type="Map"><Option name="{label}" type="QString" value="{value}"/></Option>"#
        )
    }));
    let name = escape(name);
    (!codes.is_empty()).then(|| {
        format!(
            r#"<field name="{name}"><editWidget type="ValueMap"><config><Option type="Map"><Option name="map" type="List">{codes}</Option></Option></config></editWidget></field>"#
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn style(content: &str) -> LayerStyle {
        LayerStyle {
            qml: format!("<qgis>{content}</qgis>"),
            ..LayerStyle::default()
        }
    }

    #[test]
    fn code_is_found_however_it_is_written() {
        for code in [
            "<editforminit>run</editforminit>",
            "<editforminit><a>run</a></editforminit>",
            "<editforminit>&#114;un</editforminit>",
            "<x:editforminit><![CDATA[run]]></x:editforminit>",
            "<editforminitcode># def my_form_open(\nrun()</editforminitcode>",
            "<mapTip>[% char(60) %]</mapTip>",
            r#"<actionsetting type="1" action="run"/>"#,
        ] {
            assert_eq!(style(code).without_code(), Some((style(""), true)));
        }
        let with_entity = LayerStyle {
            qml: r#"<!DOCTYPE qgis [<!ENTITY a "b">]><qgis/>"#.to_owned(),
            ..LayerStyle::default()
        };
        assert_eq!(with_entity.without_code(), None);
    }

    #[test]
    fn a_name_within_that_of_a_kept_column_is_another_one() {
        let left_out = ["phone".to_owned()];
        let kept = ["contact:phone".to_owned()];
        let names_it = |content: &str| style(content).leave_out(&left_out, &kept).is_some();
        assert!(!names_it("<a>upper(Contact:Phone)</a>"));
        assert!(!names_it("<previewExpression>phone</previewExpression>"));
        assert!(names_it("<a>contact:phone || phone</a>"));
    }
}
