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

/// Merges the descriptions of a release with those that the user has written.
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
    pub(crate) fn new(written: WrittenDescriptions) -> Self {
        Self {
            written,
            remarks: Vec::new(),
        }
    }

    pub(crate) fn has(&self, kind: &str, name: &str) -> bool {
        self.written.contains_key(&format!("{kind} {name}"))
    }

    /// Returns the wanted descriptions of one kind by name, and `None` for each name that an
    /// earlier pull has written and that is no longer wanted.
    pub(crate) fn with_written<T>(
        &self,
        kind: &str,
        wanted: impl IntoIterator<Item = (String, T)>,
    ) -> BTreeMap<String, Option<T>> {
        let earlier = self
            .written
            .keys()
            .filter_map(|key| key.split_once(' '))
            .filter(|(key_kind, _)| *key_kind == kind)
            .map(|(_, name)| (name.to_owned(), None));
        earlier
            .chain(wanted.into_iter().map(|(name, value)| (name, Some(value))))
            .collect()
    }

    /// Records `wanted` as the description of the release, and returns whether to write it over
    /// `present`. A text that the user has written stays, with a remark if the release's text is
    /// new. An empty text means no description.
    pub(crate) fn replaces(&mut self, kind: &str, name: &str, present: &str, wanted: &str) -> bool {
        let key = format!("{kind} {name}");
        let last_written = match wanted {
            "" => self.written.remove(&key),
            _ => self.written.insert(key, digest(wanted)),
        };
        if present == wanted {
            return false;
        }

        let is_ours = present.is_empty() || last_written == Some(digest(present));
        if !is_ours && !wanted.is_empty() && last_written != Some(digest(wanted)) {
            let label = match name {
                "" => kind.to_owned(),
                _ => format!("{} {name:?}", kind.replace('-', " ")),
            };
            self.remarks.push(format!(
                "it keeps your {label}, and the release has another; to get that, delete yours, and repair the copy"
            ));
        }
        is_ours
    }

    /// Returns the styles by name, with their code removed. Adds a remark for each style that loses
    /// code or cannot be checked.
    pub(crate) fn styles(&mut self, styles: &[LayerStyle]) -> BTreeMap<String, LayerStyle> {
        let mut accepted = BTreeMap::new();
        for style in styles {
            let name = &style.name;
            match style.without_code() {
                Some((sanitized, had_code)) => {
                    if had_code {
                        self.remarks.push(format!(
                            "the style {name:?} comes without its Python code, actions, scripts and custom forms"
                        ));
                    }
                    accepted.insert(name.clone(), sanitized);
                }
                None => self.remarks.push(format!(
                    "the style {name:?} is left out, because it is no plain XML that can be checked for code"
                )),
            }
        }
        accepted
    }
}

/// Returns the text by which a style is compared. PostgreSQL does not keep the declaration of an XML document.
pub(crate) fn comparable_style(qml: &str, sld: &str, description: &str) -> String {
    let [qml, sld] = [qml, sld].map(|xml| {
        let xml = xml.trim_start_matches('\u{feff}').trim();
        match xml
            .strip_prefix("<?xml")
            .and_then(|rest| rest.split_once("?>"))
        {
            Some((_declaration, document)) => document.trim(),
            None => xml,
        }
    });
    [qml, sld, description].join("\0")
}

/// A style that the table `layer_styles` has for a layer.
#[derive(Clone, Default)]
pub(crate) struct StoredStyle {
    /// Its content, as [`comparable_style`] returns it.
    pub(crate) text: String,
    pub(crate) is_default: bool,
}

/// What happens to the style with a name.
pub(crate) struct StyleStep {
    pub(crate) name: String,
    /// The style of the release; `None` if the release no longer has it.
    pub(crate) style: Option<LayerStyle>,
    /// Whether the stored style is deleted, and replaced with `style` if there is one.
    pub(crate) is_replaced: bool,
    /// Whether it is the default afterwards; `None` if that stays.
    pub(crate) is_default: Option<bool>,
}

impl DescriptionMerge {
    /// Returns what to do for each style that is wanted, or that an earlier pull has written. A
    /// style that the user has changed stays, and so does the user's choice of the default.
    pub(crate) fn style_steps(
        &mut self,
        present: &BTreeMap<String, StoredStyle>,
        wanted: BTreeMap<String, LayerStyle>,
    ) -> Vec<StyleStep> {
        // The user has made, changed or chosen this default.
        let users_default = present
            .iter()
            .find(|(name, StoredStyle { text, is_default })| {
                let is_unchanged =
                    self.written.get(&format!("style {name}")) == Some(&digest(text));
                *is_default && !(is_unchanged && self.has("default", name))
            })
            .map(|(name, _)| name);
        // The loop records anew which style is the default of the release.
        self.written.retain(|key, _| !key.starts_with("default "));

        let mut steps = Vec::new();
        for (name, style) in self.with_written("style", wanted) {
            let StoredStyle {
                text,
                is_default: was_default,
            } = present.get(&name).cloned().unwrap_or_default();
            let new_text = style
                .as_ref()
                .map(|style| comparable_style(&style.qml, &style.sld, &style.description))
                .unwrap_or_default();
            let is_replaced = self.replaces("style", &name, &text, &new_text);
            let is_default = match users_default {
                Some(default_name) => *default_name == name,
                None => style.as_ref().map_or(was_default, |style| style.is_default),
            };

            if style.as_ref().is_some_and(|style| style.is_default) {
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
