//! Finds the fields of a description that can have credentials, and removes these.

use serde_json::Value;

use super::{
    About, TableDescription,
    connection::{redact_data_source, redact_text},
    parameters::{is_secret, is_trivial, normalize_name},
    xml::{self, XmlElement},
};

/// Endings of the names under which a document has the data source of a layer.
const SOURCES: [&str; 3] = ["layersource", "datasource", "connectionstring"];

/// Returns a value without credentials. `name` is the name of the property that has it.
fn redact_value(name: &str, value: &str) -> String {
    if is_trivial(value.trim()) {
        return value.to_owned();
    }
    if is_secret(name) {
        return String::new();
    }
    let name = normalize_name(name);
    // Metadata also use these names for a sentence about the origin of the data.
    let is_sentence = value.contains(": ") && !value.contains('=');
    if !is_sentence && SOURCES.iter().any(|ending| name.ends_with(ending)) {
        return redact_data_source(value);
    }
    redact_text(value)
}

/// Returns the name of the property that an element is.
fn label_of(element: &XmlElement) -> &str {
    ["name", "key", "k"]
        .into_iter()
        .map(|attribute| element.get(attribute))
        .find(|label| !label.is_empty())
        .unwrap_or(&element.name)
}

/// Returns the elements of the list with a label, or its only value.
fn items_of(elements: &[XmlElement], label: &str) -> Vec<usize> {
    let Some(list) = elements
        .iter()
        .position(|element| label_of(element) == label)
    else {
        return Vec::new();
    };
    let items: Vec<usize> = (0..elements.len())
        .filter(|index| elements[*index].parent == Some(list))
        .collect();
    if items.is_empty() { vec![list] } else { items }
}

/// Returns the property name by which the value of an element is judged. `inherited` is that of its
/// parent, which wins if it names a secret.
fn property_name_of<'e>(element: &'e XmlElement, inherited: Option<&'e str>) -> &'e str {
    // The names in a value map are labels for people, at any depth.
    if element.get("type") == "ValueMap" || inherited == Some("") {
        return "";
    }
    if element.name == "field" {
        return "field";
    }
    match inherited {
        Some(name) if is_secret(name) => name,
        _ => label_of(element),
    }
}

/// Returns that property name for each element.
fn property_names(elements: &[XmlElement]) -> Vec<&str> {
    let mut property_names = Vec::<&str>::new();
    for element in elements {
        let inherited = element.parent.map(|parent| property_names[parent]);
        property_names.push(property_name_of(element, inherited));
    }

    // QGIS keeps the variables of a layer in two lists.
    let names = items_of(elements, "variableNames");
    let values = items_of(elements, "variableValues");
    for (name_index, value_index) in names.into_iter().zip(values) {
        property_names[value_index] = match elements[name_index].get("value") {
            "" => &elements[name_index].text,
            name => name,
        };
    }
    property_names
}

/// Returns the attributes of an element without credentials. `property` is the name by which its
/// value is judged.
fn redact_attributes(element: &XmlElement, property: &str) -> Vec<(String, String)> {
    element
        .attributes
        .iter()
        .map(|(name, value)| {
            let property = match name.as_str() {
                "value" | "v" => property,
                "source" => "datasource",
                name => name,
            };
            (name.clone(), redact_value(property, value))
        })
        .collect()
}

/// Removes the credentials from the attributes, texts and comments of an XML document, and keeps
/// all other bytes. Returns `None` if the text is no XML.
fn redact_xml(text: &str) -> Option<String> {
    let text = xml::without_comments(text, |remark| redact_text(remark) != remark)?;
    let elements = xml::elements(&text)?;

    let mut edits = Vec::new();
    for (index, (element, property)) in elements.iter().zip(property_names(&elements)).enumerate() {
        let attributes = redact_attributes(element, property);
        if attributes != element.attributes {
            edits.push(element.with_attributes(&text, &attributes));
        }
        let content = redact_value(property, &element.text);
        if content != element.text {
            edits.extend(xml::with_text(&elements, index, &content));
        }
    }
    Some(xml::edited(&text, edits))
}

fn redact_json(name: &str, value: &Value) -> Value {
    match value {
        Value::String(text) => redact_value(name, text).into(),
        Value::Number(_) if is_secret(name) => Value::Null,
        Value::Array(items) => items.iter().map(|item| redact_json(name, item)).collect(),
        Value::Object(members) => {
            let redacted = members.iter().map(|(key, value)| {
                let property = if is_secret(name) { name } else { key };
                (key.clone(), redact_json(property, value))
            });
            Value::Object(redacted.collect())
        }
        other => other.clone(),
    }
}

/// Returns XML, JSON or plain text without credentials. One that has none keeps its bytes.
fn redact_document(text: &str) -> String {
    let Ok(json) = serde_json::from_str::<Value>(text) else {
        return redact_xml(text).unwrap_or_else(|| redact_text(text));
    };
    let redacted = redact_json("", &json);
    if redacted == json {
        return text.to_owned();
    }
    redacted.to_string()
}

impl About {
    /// Returns its texts without credentials.
    #[must_use]
    pub fn without_credentials(&self) -> Self {
        Self::of(self.texts().map(|text| redact_document(text)))
    }
}

impl TableDescription {
    /// Removes all that can be a credential. Returns whether it had any.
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
            if let Some(domain) = &mut column.domain {
                texts.push(&mut domain.description);
            }
        }

        for text in texts {
            let redacted = redact_document(text);
            had_any |= redacted != *text;
            *text = redacted;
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
            assert_eq!(redact_document(with), without);
        }
    }

    #[test]
    fn a_label_and_a_column_are_no_secrets() {
        for text in [
            "<a type='ValueMap'><b><Option name='Top secret' value='T'/></b></a>",
            "<field name='token'><Option name='Max' value='90'/></field>",
        ] {
            assert_eq!(redact_document(text), text);
        }
    }
}
