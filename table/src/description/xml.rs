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
    /// Its byte range in the text, with its tags.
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
    fn from_tag(tag: &BytesStart<'_>, range: Range<usize>, parent: Option<usize>) -> Option<Self> {
        let mut attributes = Vec::new();
        for attribute in tag.attributes() {
            let attribute = attribute.ok()?;
            let value = unescape(&attribute.value).ok()?.into_owned();
            attributes.push((attribute.key.as_ref().to_owned(), value));
        }
        Some(Self {
            name: tag.local_name().as_ref().to_owned(),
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
        self.attributes
            .iter()
            .find(|(key, _)| key == name)
            .map_or("", |(_, value)| value)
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
        text += if self.content_end.is_some() {
            ">"
        } else {
            "/>"
        };
        (tag, text)
    }

    /// Returns the edit that adds children after its others.
    pub(super) fn addition(&self, children: &str) -> XmlEdit {
        let end = self.range.end;
        let name = &self.name;
        match self.content_end {
            Some(offset) => (offset..offset, children.to_owned()),
            None => (end - "/>".len()..end, format!(">{children}</{name}>")),
        }
    }
}

/// Reads the events of a document, each with its range in the text.
struct XmlEvents<'x> {
    reader: Reader<&'x [u8]>,
    /// Length of the byte order mark, which the reader does not get.
    offset: usize,
}

impl<'x> XmlEvents<'x> {
    fn new(xml: &'x str) -> Self {
        let text = xml.trim_start_matches('\u{feff}');
        Self {
            reader: Reader::from_str(text),
            offset: xml.len() - text.len(),
        }
    }

    /// Returns the next event; `None` if the text is invalid.
    fn read(&mut self) -> Option<(Event<'x>, Range<usize>)> {
        let start = self.offset + usize::try_from(self.reader.buffer_position()).ok()?;
        let event = self.reader.read_event().ok()?;
        let end = self.offset + usize::try_from(self.reader.buffer_position()).ok()?;
        Some((event, start..end))
    }
}

/// Returns all elements, the root first. The result is `None` if the text is no XML, or defines
/// entities, which another parser would expand.
pub(super) fn elements(xml: &str) -> Option<Vec<XmlElement>> {
    let mut events = XmlEvents::new(xml);
    let mut elements = Vec::<XmlElement>::new();
    let mut open = None;
    loop {
        let (event, range) = events.read()?;
        let raw = xml.get(range.clone())?;
        let has_root_ended = open.is_none() && !elements.is_empty();

        let text = match event {
            Event::Start(_) | Event::Empty(_) if has_root_ended => return None,
            Event::Start(tag) => {
                elements.push(XmlElement::from_tag(&tag, range, open)?);
                open = Some(elements.len() - 1);
                continue;
            }
            Event::Empty(tag) => {
                elements.push(XmlElement::from_tag(&tag, range, open)?);
                continue;
            }
            Event::End(_) => {
                let element = &mut elements[open?];
                element.content_end = Some(range.start);
                element.range.end = range.end;
                open = element.parent;
                continue;
            }
            Event::Text(_) | Event::GeneralRef(_) => unescape(raw).ok()?,
            Event::CData(data) => data.into_inner(),
            Event::Comment(_) => raw.into(),
            // The bracket opens an internal subset, where a document defines entities.
            Event::DocType(_) if raw.contains('[') => return None,
            Event::Eof => return has_root_ended.then_some(elements),
            _ => continue,
        };

        if let Some(index) = open {
            elements[index].text += &text;
        }
    }
}

/// Applies edits. One within the range of another is left out.
pub(super) fn edited(xml: &str, mut edits: Vec<XmlEdit>) -> String {
    edits.sort_by_key(|(range, _)| range.start);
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

/// Returns whether the value of an option is one of a fixed set of keywords.
fn is_choice(option: &str) -> bool {
    ["type", "scale_method"].contains(&option)
        || option.ends_with("style")
        || option.ends_with("_unit")
}

/// Returns whether an attribute cannot name a column. It has an alias, or a keyword of QGIS or SLD
/// such as `name`, `width` or `diameter`.
fn is_vocabulary(element: &XmlElement, attribute: &str) -> bool {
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

fn is_word_character(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

/// Returns whether a text has a whole word at an offset.
fn has_word_at(text: &str, offset: usize, word: &str) -> bool {
    let Some(after) = text.get(offset..).and_then(|rest| rest.strip_prefix(word)) else {
        return false;
    };
    !after.starts_with(is_word_character) && !text[..offset].ends_with(is_word_character)
}

/// Returns whether a text has a name as a whole word, and not as a part of one of the `longer`
/// names. All names must be in lower case.
fn has_name(text: &str, name: &str, longer: &[String]) -> bool {
    let text = text.to_lowercase();
    text.match_indices(name).any(|(position, _)| {
        has_word_at(&text, position, name)
            && !longer.iter().any(|other| {
                other
                    .match_indices(name)
                    .filter_map(|(offset, _)| position.checked_sub(offset))
                    .any(|start| has_word_at(&text, start, other))
            })
    })
}

/// Returns whether `name` occurs as a whole word, in any case, in the texts and attribute values of
/// a document, or anywhere in a text that is no XML. It does not count within one of the `kept`
/// names, as `phone` in `contact:phone`.
pub(super) fn mentions(xml: &str, name: &str, kept: &[String]) -> bool {
    if name.is_empty() {
        return false;
    }
    let name = name.to_lowercase();
    let longer: Vec<String> = kept
        .iter()
        .map(|other| other.to_lowercase())
        .filter(|other| *other != name && other.contains(&name))
        .collect();

    let Some(elements) = elements(xml) else {
        return has_name(xml, &name, &longer);
    };
    elements.iter().any(|element| {
        has_name(&element.text, &name, &longer)
            || element.attributes.iter().any(|(attribute, value)| {
                !is_vocabulary(element, attribute) && has_name(value, &name, &longer)
            })
    })
}

/// Returns the edits that replace the own text of the element with an index, and keep its children.
pub(super) fn with_text(elements: &[XmlElement], index: usize, text: &str) -> Vec<XmlEdit> {
    let Some(end) = elements[index].content_end else {
        return Vec::new();
    };
    let children = elements[index + 1..]
        .iter()
        .take_while(|element| element.range.start < end)
        .filter(|element| element.parent == Some(index));

    let mut edits = Vec::new();
    let mut start = elements[index].content_start;
    for child in children {
        edits.push((start..child.range.start, String::new()));
        start = child.range.end;
    }
    edits.push((start..end, escape(text).into_owned()));
    edits
}

/// Returns a document without the comments, processing instructions and document types for which
/// `is_removed` holds; `None` if it is no XML.
pub(super) fn without_comments(xml: &str, is_removed: impl Fn(&str) -> bool) -> Option<String> {
    let mut events = XmlEvents::new(xml);
    let mut edits = Vec::new();
    let mut depth = 0;
    loop {
        let (event, range) = events.read()?;
        let raw = xml.get(range.clone())?;
        match event {
            Event::Start(_) => depth += 1,
            Event::End(_) => depth -= 1,
            // XML has no text outside its root element.
            Event::Text(_) | Event::CData(_) if depth == 0 && !raw.trim().is_empty() => {
                return None;
            }
            Event::Comment(_) | Event::PI(_) | Event::DocType(_) if is_removed(raw) => {
                edits.push((range, String::new()));
            }
            Event::Eof => return Some(edited(xml, edits)),
            _ => {}
        }
    }
}
