//! Finds the places of a description that can have credentials, and removes these.

use serde_json::Value;

use super::{
    About, TableDescription,
    connection::{bare_source, bare_text},
    parameters::{folded, is_secret, is_trivial},
    xml::{self, XmlElement},
};

/// Endings of the names under which a document has the data source of a layer.
const SOURCES: [&str; 3] = ["layersource", "datasource", "connectionstring"];

/// Returns a value without credentials. `name` says what it is.
fn bare_value(name: &str, value: &str) -> String {
    if is_trivial(value.trim()) {
        return value.to_owned();
    }
    if is_secret(name) {
        return String::new();
    }
    let name = folded(name);
    // Metadata also use these names for a sentence about the origin of the data.
    let is_sentence = value.contains(": ") && !value.contains('=');
    if !is_sentence && SOURCES.iter().any(|it| name.ends_with(it)) {
        return bare_source(value);
    }
    bare_text(value)
}

/// Returns the name of the property that an element is.
fn label_of(element: &XmlElement) -> &str {
    let labels = ["name", "key", "k"].map(|it| element.get(it));
    let label = labels.into_iter().find(|it| !it.is_empty());
    label.unwrap_or(&element.name)
}

/// Returns the elements of the list with a label, or its only value.
fn items_of(all: &[XmlElement], label: &str) -> Vec<usize> {
    let list = all.iter().position(|it| label_of(it) == label);
    let items =
        Vec::from_iter((0..all.len()).filter(|at| list.is_some() && all[*at].parent == list));
    if items.is_empty() {
        return Vec::from_iter(list);
    }
    items
}

/// Returns for each element the name that says what its value is.
fn meanings(all: &[XmlElement]) -> Vec<&str> {
    let mut names = Vec::<&str>::new();
    for element in all {
        let inherited = element.parent.map(|at| names[at]);
        names.push(match inherited {
            // The names of a value map are labels for people.
            _ if element.get("type") == "ValueMap" => "",
            Some("") => "",
            _ if element.name == "field" => "field",
            Some(name) if is_secret(name) => name,
            _ => label_of(element),
        });
    }
    // QGIS keeps the variables of a layer in two lists.
    let variables = items_of(all, "variableNames").into_iter();
    for (name, value) in variables.zip(items_of(all, "variableValues")) {
        names[value] = match all[name].get("value") {
            "" => &all[name].text,
            name => name,
        };
    }
    names
}

fn bare_xml(text: &str) -> Option<String> {
    let text = xml::without_remarks(text, |it| bare_text(it) != it)?;
    let all = xml::elements(&text)?;
    let mut edits = Vec::new();
    for (at, (element, meaning)) in all.iter().zip(meanings(&all)).enumerate() {
        let bare = |(name, value): &(String, String)| {
            let meaning = match &**name {
                "value" | "v" => meaning,
                "source" => "datasource",
                name => name,
            };
            (name.clone(), bare_value(meaning, value))
        };
        let attributes = Vec::from_iter(element.attributes.iter().map(bare));
        if attributes != element.attributes {
            edits.push(element.with_attributes(&text, &attributes));
        }
        let own = bare_value(meaning, &element.text);
        if own != element.text {
            edits.extend(xml::with_text(&all, at, &own));
        }
    }
    Some(xml::edited(&text, edits))
}

fn bare_json(name: &str, value: &Value) -> Value {
    match value {
        Value::String(text) => bare_value(name, text).into(),
        Value::Number(_) if is_secret(name) => Value::Null,
        Value::Array(items) => items.iter().map(|it| bare_json(name, it)).collect(),
        Value::Object(members) => {
            let bare = |(key, value): (&String, &Value)| {
                let meaning = if is_secret(name) { name } else { key };
                (key.clone(), bare_json(meaning, value))
            };
            Value::Object(members.iter().map(bare).collect())
        }
        other => other.clone(),
    }
}

/// Returns XML, JSON or plain text without credentials. One that has none keeps its bytes.
fn bare_document(text: &str) -> String {
    let Ok(json) = serde_json::from_str::<Value>(text) else {
        return bare_xml(text).unwrap_or_else(|| bare_text(text));
    };
    let bare = bare_json("", &json);
    if bare == json {
        return text.to_owned();
    }
    bare.to_string()
}

impl About {
    /// Returns its texts without credentials.
    #[doc(hidden)]
    #[must_use]
    pub fn without_credentials(&self) -> Self {
        Self::of(self.texts().map(|it| bare_document(it)))
    }
}

impl TableDescription {
    /// Removes all that can be a credential. Returns whether it had any.
    #[doc(hidden)]
    pub fn remove_credentials(&mut self) -> bool {
        let about = self.about.without_credentials();
        let mut had_any = about != self.about;
        self.about = about;
        let mut texts = Vec::new();
        for document in &mut self.documents {
            texts.extend([&mut document.text, &mut document.standard]);
        }
        for style in &mut self.styles {
            texts.extend([&mut style.qml, &mut style.sld]);
            texts.extend([&mut style.name, &mut style.description]);
        }
        for column in self.columns.values_mut() {
            texts.extend([&mut column.alias, &mut column.title, &mut column.comment]);
            texts.extend(column.domain.as_mut().map(|it| &mut it.description));
        }
        for text in texts {
            let bare = bare_document(text);
            had_any |= bare != *text;
            *text = bare;
        }
        had_any
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_leaves_each_place_of_a_document() {
        for (with, without) in [
            ("<!-- pwd=s --><a><!-- b --></a>", "<a><!-- b --></a>"),
            ("<a><b/>pwd=s<c pwd='s'/></a>", r#"<a><b/><c pwd=""/></a>"#),
            ("<a><![CDATA[pwd=s]]></a>", "<a></a>"),
            ("<token><b>s</b></token>", "<token><b></b></token>"),
            ("<a k='my/api_key' v='s'/>", r#"<a k="my/api_key" v=""/>"#),
            (r#"{"a": {"token": "s"}}"#, r#"{"a":{"token":""}}"#),
        ] {
            assert_eq!(bare_document(with), without);
        }
    }

    #[test]
    fn a_label_and_a_column_are_no_secrets() {
        for text in [
            "<a type='ValueMap'><b><Option name='Top secret' value='T'/></b></a>",
            "<field name='token'><Option name='Max' value='90'/></field>",
        ] {
            assert_eq!(bare_document(text), text);
        }
    }
}
