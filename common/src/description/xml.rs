//! Finds the elements of an XML text, and edits it in place, so that all else keeps its bytes.

use std::ops::Range;

use quick_xml::{
    Reader,
    escape::unescape,
    events::{BytesStart, Event},
};

pub(super) use quick_xml::escape::escape;

/// A range of a text, and what takes its place.
pub(super) type XmlEdit = (Range<usize>, String);

#[derive(Debug)]
pub(super) struct XmlElement {
    /// Without its prefix.
    pub(super) name: String,
    pub(super) parent: Option<usize>,
    /// Its place in the text, with its tags.
    pub(super) range: Range<usize>,
    /// Offset after its start tag.
    content_start: usize,
    /// Offset of its end tag; `None` if it has none.
    content_end: Option<usize>,
    pub(super) attributes: Vec<(String, String)>,
    /// Its own text and comments, without those of its children.
    pub(super) text: String,
}

impl XmlElement {
    fn of(tag: &BytesStart<'_>, range: Range<usize>, parent: Option<usize>) -> Option<Self> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let mut attributes = Vec::new();
        for attribute in tag.attributes() {
            let attribute = attribute.ok()?;
            let value = unescape(&text(&attribute.value)).ok()?.into_owned();
            attributes.push((text(attribute.key.as_ref()), value));
        }
        Some(Self {
            name: text(tag.local_name().as_ref()),
            parent,
            content_start: range.end,
            range,
            content_end: None,
            attributes,
            text: String::new(),
        })
    }

    /// Returns the value of an attribute; empty if it is absent.
    pub(super) fn get(&self, name: &str) -> &str {
        let found = self.attributes.iter().find(|it| it.0 == name);
        found.map_or("", |it| &it.1)
    }

    pub(super) fn removal(&self) -> XmlEdit {
        (self.range.clone(), String::new())
    }

    /// Returns the edit that adds children after its others.
    pub(super) fn addition(&self, children: &str) -> XmlEdit {
        let (end, name) = (self.range.end, &self.name);
        match self.content_end {
            Some(at) => (at..at, children.to_owned()),
            None => (end - "/>".len()..end, format!(">{children}</{name}>")),
        }
    }
}

/// Returns all elements, the root first. The result is `None` if the text is no XML, or defines entities, which another
/// parser would expand.
pub(super) fn elements(xml: &str) -> Option<Vec<XmlElement>> {
    let text = xml.trim_start_matches('\u{feff}');
    let offset = xml.len() - text.len();
    let mut reader = Reader::from_str(text);
    let mut all = Vec::<XmlElement>::new();
    let mut open = None;
    loop {
        let start = offset + usize::try_from(reader.buffer_position()).ok()?;
        let event = reader.read_event().ok()?;
        let end = offset + usize::try_from(reader.buffer_position()).ok()?;
        let raw = xml.get(start..end)?;
        let own = match event {
            Event::Start(_) | Event::Empty(_) if open.is_none() && !all.is_empty() => return None,
            Event::Start(tag) => {
                all.push(XmlElement::of(&tag, start..end, open)?);
                open = Some(all.len() - 1);
                continue;
            }
            Event::Empty(tag) => {
                all.push(XmlElement::of(&tag, start..end, open)?);
                continue;
            }
            Event::End(_) => {
                let element = &mut all[open?];
                element.content_end = Some(start);
                element.range.end = end;
                open = element.parent;
                continue;
            }
            Event::Text(_) | Event::GeneralRef(_) => unescape(raw).ok()?,
            Event::CData(data) => String::from_utf8_lossy(&data).into_owned().into(),
            Event::Comment(_) => raw.into(),
            Event::DocType(_) if raw.contains('[') => return None,
            Event::Eof => return (open.is_none() && !all.is_empty()).then_some(all),
            _ => continue,
        };
        if let Some(at) = open {
            all[at].text += &own;
        }
    }
}

/// Applies edits. One within the range of another is left out.
pub(super) fn edited(xml: &str, mut edits: Vec<XmlEdit>) -> String {
    edits.sort_by_key(|it| it.0.start);
    let mut text = String::with_capacity(xml.len());
    let mut done = 0;
    for (range, new) in edits {
        if range.start >= done {
            text += &xml[done..range.start];
            text += &new;
            done = range.end;
        }
    }
    text + &xml[done..]
}

/// Returns whether an attribute has a word of QGIS or of SLD, such as `name`, `width` or `diameter`, and no column.
fn is_vocabulary(element: &XmlElement, attribute: &str) -> bool {
    let is_choice = |key: &str| {
        ["type", "scale_method"].contains(&key) || key.ends_with("style") || key.ends_with("_unit")
    };
    match (&*element.name, attribute) {
        (_, "type")
        | ("prop", "k")
        | ("Option" | "SvgParameter" | "CssParameter" | "VendorOption", "name") => true,
        ("Option", "value") => is_choice(element.get("name")),
        ("prop", "v") => is_choice(element.get("k")),
        _ => false,
    }
}

/// Returns whether a name is a whole word, in any case, in the values of a document. In a text that is no XML, it
/// can be anywhere.
pub(super) fn mentions(xml: &str, name: &str) -> bool {
    let name = name.to_lowercase();
    let is_of_word = |sign: char| sign.is_alphanumeric() || sign == '_';
    let has = |text: &str| {
        let text = text.to_lowercase();
        text.match_indices(&name).any(|(at, _)| {
            !text[..at].ends_with(is_of_word) && !text[at + name.len()..].starts_with(is_of_word)
        })
    };
    let is_in = |element: &XmlElement| {
        let is_of_qgis = |attribute: &str| is_vocabulary(element, attribute);
        has(&element.text)
            || element
                .attributes
                .iter()
                .any(|it| !is_of_qgis(&it.0) && has(&it.1))
    };
    !name.is_empty() && elements(xml).map_or_else(|| has(xml), |all| all.iter().any(is_in))
}

/// Returns a connection string without the value after each `password=`, and without that of a URL.
fn bare_connection(text: &str) -> String {
    const KEY: &str = "password=";
    let mut clean = String::new();
    let mut rest = text;
    while let Some(at) = rest.to_ascii_lowercase().find(KEY) {
        clean += &rest[..at];
        let value = &rest[at + KEY.len()..];
        let is_quoted = value.starts_with('\'');
        let mut signs = value.chars();
        signs.by_ref().take(is_quoted.into()).for_each(drop);
        while let Some(sign) = signs.next() {
            match sign {
                '\\' => drop(signs.next()),
                '\'' if is_quoted => break,
                ' ' | '&' if !is_quoted => break,
                _ => {}
            }
        }
        rest = signs.as_str();
    }
    clean += rest;
    let login = clean.split_once("://").and_then(|(scheme, rest)| {
        let (login, place) = rest.split_once('@')?;
        let user = login
            .split_once(':')
            .filter(|_| !login.contains(['/', ' ']))?
            .0;
        Some(format!("{scheme}://{user}@{place}"))
    });
    login.unwrap_or(clean)
}

/// Returns a document without the passwords of the connections in its attributes and texts.
pub(super) fn without_passwords(xml: &str) -> String {
    let Some(all) = elements(xml) else {
        return bare_connection(xml);
    };
    let mut edits = Vec::new();
    for (at, element) in all.iter().enumerate() {
        let bare = |(name, value): &(String, String)| match &*name.to_lowercase() {
            "password" => (name.clone(), String::new()),
            _ => (name.clone(), bare_connection(value)),
        };
        let attributes = Vec::from_iter(element.attributes.iter().map(bare));
        if attributes != element.attributes {
            let written = attributes
                .iter()
                .map(|(name, value)| format!(r#" {name}="{}""#, escape(value)));
            let tag = element.range.start..element.content_start;
            let name = xml[tag.clone()]
                .split(char::is_whitespace)
                .next()
                .unwrap_or_default();
            let slash = if element.content_end.is_none() {
                "/"
            } else {
                ""
            };
            edits.push((tag, format!("{name}{}{slash}>", String::from_iter(written))));
        }
        let text = bare_connection(&element.text);
        let is_leaf = all.get(at + 1).is_none_or(|it| it.parent != Some(at));
        if let Some(end) = element
            .content_end
            .filter(|_| is_leaf && text != element.text)
        {
            edits.push((element.content_start..end, escape(text).into_owned()));
        }
    }
    edited(xml, edits)
}
