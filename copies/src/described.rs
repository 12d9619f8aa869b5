//! Decides which descriptions of a layer may be written: those that are absent, or still as the last pull wrote them.

use std::collections::BTreeMap;

use geoclaim_common::Digest;
use geoclaim_table::description::{LayerStyle, TableDescription};

/// A digest of each description that a pull has written, by its key. A key is a kind, a space, and a name.
pub(crate) type WrittenDescriptions = BTreeMap<String, String>;

/// Length of such a digest, in hexadecimal digits.
const DIGEST_DIGITS: usize = 16;

/// What a change says about its layer.
#[derive(Clone, Copy, Debug, Default)]
pub struct LayerDescription<'a> {
    /// Last line of the description, which names the release. It can be empty.
    pub stamp: &'a str,
    /// All other descriptions; `None` if they stay.
    pub content: Option<&'a TableDescription>,
}

/// The way from the descriptions of one release to those of the next.
#[derive(Clone, Debug, Default)]
pub(crate) struct DescriptionMerge {
    pub(crate) written: WrittenDescriptions,
    /// A sentence for each description that the layer does not get.
    pub(crate) remarks: Vec<String>,
}

fn digest(text: &str) -> String {
    Digest::of(text.as_bytes()).to_string()[..DIGEST_DIGITS].to_owned()
}

impl DescriptionMerge {
    pub(crate) fn after(written: WrittenDescriptions) -> Self {
        Self {
            written,
            remarks: Vec::new(),
        }
    }

    pub(crate) fn has(&self, kind: &str, name: &str) -> bool {
        self.written.contains_key(&format!("{kind} {name}"))
    }

    /// Returns each name of a kind that was written before or is wanted now, with what is wanted for it.
    pub(crate) fn with_earlier<T>(
        &self,
        kind: &str,
        wanted: impl IntoIterator<Item = (String, T)>,
    ) -> BTreeMap<String, Option<T>> {
        let keys = self.written.keys().filter_map(|it| it.split_once(' '));
        let earlier = keys
            .filter(|it| it.0 == kind)
            .map(|it| (it.1.to_owned(), None));
        earlier
            .chain(wanted.into_iter().map(|(name, it)| (name, Some(it))))
            .collect()
    }

    /// Returns whether the wanted text must replace the present one. An empty text is an absent one.
    pub(crate) fn replaces(
        &mut self,
        (kind, name): (&str, &str),
        present: &str,
        wanted: &str,
    ) -> bool {
        let key = format!("{kind} {name}");
        let before = match wanted {
            "" => self.written.remove(&key),
            _ => self.written.insert(key, digest(wanted)),
        };
        if present == wanted {
            return false;
        }
        let is_ours = present.is_empty() || before == Some(digest(present));
        if !is_ours && !wanted.is_empty() && before != Some(digest(wanted)) {
            let what = match name {
                "" => kind.to_owned(),
                _ => format!("{} {name:?}", kind.replace('-', " ")),
            };
            self.remarks.push(format!(
                "it keeps your {what}, and the release has another; to get that, delete yours, and repair the copy"
            ));
        }
        is_ours
    }

    /// Returns the styles that a copy takes, by their names. None of them has code.
    pub(crate) fn styles(&mut self, all: &[LayerStyle]) -> BTreeMap<String, LayerStyle> {
        let mut taken = BTreeMap::new();
        for style in all {
            let name = &style.name;
            match style.without_code() {
                Some((clean, had_code)) => {
                    self.remarks.extend(had_code.then(|| {
                        format!("the style {name:?} comes without its Python code, actions, scripts and custom forms")
                    }));
                    taken.insert(name.clone(), clean);
                }
                None => self.remarks.push(format!(
                    "the style {name:?} is left out, because it is no plain XML that can be checked for code"
                )),
            }
        }
        taken
    }
}

/// Returns the text by which a style is compared. PostgreSQL does not keep the declaration of an XML document.
pub(crate) fn text_of_style(qml: &str, sld: &str, description: &str) -> String {
    let [qml, sld] = [qml, sld].map(|xml| {
        let xml = xml.trim_start_matches('\u{feff}').trim();
        let after = xml.strip_prefix("<?xml").and_then(|it| it.split_once("?>"));
        after.map_or(xml, |it| it.1.trim())
    });
    [qml, sld, description].join("\0")
}

/// What happens to the style with a name.
pub(crate) struct StyleStep {
    pub(crate) name: String,
    /// The one of the release.
    pub(crate) style: Option<LayerStyle>,
    /// Whether that takes the place of the present one.
    pub(crate) is_replaced: bool,
    /// Whether it is the default afterwards; `None` if that stays.
    pub(crate) is_default: Option<bool>,
}

impl DescriptionMerge {
    /// Plans the styles of a layer. `present` has the [text](text_of_style) of each, and whether it is the default.
    pub(crate) fn style_steps(
        &mut self,
        present: &BTreeMap<String, (String, bool)>,
        wanted: BTreeMap<String, LayerStyle>,
    ) -> Vec<StyleStep> {
        // The user has made, changed or chosen this default.
        let own = present.iter().find(|(name, (text, is_default))| {
            let is_unchanged = self.written.get(&format!("style {name}")) == Some(&digest(text));
            *is_default && !(is_unchanged && self.has("default", name))
        });
        let own = own.map(|it| it.0);
        self.written.retain(|key, _| !key.starts_with("default "));
        let mut steps = Vec::new();
        for (name, style) in self.with_earlier("style", wanted) {
            let (text, was_default) = present.get(&name).cloned().unwrap_or_default();
            let wanted = style
                .as_ref()
                .map(|it| text_of_style(&it.qml, &it.sld, &it.description));
            let is_replaced = self.replaces(("style", &name), &text, &wanted.unwrap_or_default());
            let is_default = match own {
                Some(own) => *own == name,
                None => style.as_ref().map_or(was_default, |it| it.is_default),
            };
            if style.as_ref().is_some_and(|it| it.is_default) {
                self.written
                    .insert(format!("default {name}"), String::new());
            }
            steps.push(StyleStep {
                is_default: (is_replaced || is_default != was_default).then_some(is_default),
                name,
                style,
                is_replaced,
            });
        }
        steps
    }
}
