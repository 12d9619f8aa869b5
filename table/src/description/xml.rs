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

    /// Returns the edit that gives it other attributes. `xml` is its document.
    pub(super) fn with_attributes(&self, xml: &str, attributes: &[(String, String)]) -> XmlEdit {
        let tag = self.range.start..self.content_start;
        let start = xml[tag.clone()].split_whitespace().next();
        let mut text = start.unwrap_or_default().to_owned();
        for (name, value) in attributes {
            text += &format!(r#" {name}="{}""#, escape(value).replace('\n', "&#xa;"));
        }
        text += self.content_end.map_or("/>", |_| ">");
        (tag, text)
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

/// Returns whether an attribute has a word of QGIS or of SLD, such as `name`, `width` or `diameter`, or an alias, and no column.
fn is_vocabulary(element: &XmlElement, attribute: &str) -> bool {
    let is_choice = |key: &str| {
        ["type", "scale_method"].contains(&key) || key.ends_with("style") || key.ends_with("_unit")
    };
    match (&*element.name, attribute) {
        (_, "type")
        | ("prop", "k")
        | ("alias", "name")
        | ("Option" | "SvgParameter" | "CssParameter" | "VendorOption", "name") => true,
        ("Option", "value") => is_choice(element.get("name")),
        ("prop", "v") => is_choice(element.get("k")),
        _ => false,
    }
}

/// Returns whether a name is a whole word, in any case, in the values of a document. In a text that is no XML, it
/// can be anywhere. It does not count within one of the `kept` names, as `phone` in `contact:phone`.
pub(super) fn mentions(xml: &str, name: &str, kept: &[String]) -> bool {
    let name = name.to_lowercase();
    let is_of_word = |sign: char| sign.is_alphanumeric() || sign == '_';
    let mut longer = Vec::from_iter(kept.iter().map(|it| it.to_lowercase()));
    longer.retain(|it| *it != name && it.contains(&name));
    let has = |text: &str| {
        let text = text.to_lowercase();
        let is_word = |at: usize, word: &str| {
            let after = text.get(at..).and_then(|it| it.strip_prefix(word));
            after.is_some_and(|it| !it.starts_with(is_of_word) && !text[..at].ends_with(is_of_word))
        };
        let is_within = |at: usize, word: &str| {
            let mut starts = word
                .match_indices(&name)
                .filter_map(|it| at.checked_sub(it.0));
            starts.any(|start| is_word(start, word))
        };
        text.match_indices(&name)
            .any(|(at, _)| is_word(at, &name) && !longer.iter().any(|it| is_within(at, it)))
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

/// Returns the edits that replace the own text of the element with an index, and keep its children.
pub(super) fn with_text(all: &[XmlElement], at: usize, text: &str) -> Vec<XmlEdit> {
    let Some(end) = all[at].content_end else {
        return Vec::new();
    };
    let mut edits = Vec::new();
    let mut start = all[at].content_start;
    let inner = all[at + 1..].iter().take_while(|it| it.range.start < end);
    for child in inner.filter(|it| it.parent == Some(at)) {
        edits.push((start..child.range.start, String::new()));
        start = child.range.end;
    }
    edits.push((start..end, escape(text).into_owned()));
    edits
}

/// Returns a document without some of its comments, instructions and declarations; `None` if it is no XML.
pub(super) fn without_remarks(xml: &str, goes: impl Fn(&str) -> bool) -> Option<String> {
    let text = xml.trim_start_matches('\u{feff}');
    let offset = xml.len() - text.len();
    let mut reader = Reader::from_str(text);
    let mut edits = Vec::new();
    let mut depth = 0;
    loop {
        let start = offset + usize::try_from(reader.buffer_position()).ok()?;
        let event = reader.read_event().ok()?;
        let end = offset + usize::try_from(reader.buffer_position()).ok()?;
        let raw = xml.get(start..end)?;
        match event {
            Event::Start(_) => depth += 1,
            Event::End(_) => depth -= 1,
            Event::Text(_) | Event::CData(_) if depth == 0 && !raw.trim().is_empty() => {
                return None;
            }
            Event::Comment(_) | Event::PI(_) | Event::DocType(_) if goes(raw) => {
                edits.push((start..end, String::new()));
            }
            Event::Eof => return Some(edited(xml, edits)),
            _ => {}
        }
    }
}
