//! Suggests properties that identify features without an id.

use std::{
    collections::{BTreeMap, HashSet},
    hash::{DefaultHasher, Hash as _, Hasher as _},
};

use geoclaim_geometry::{
    extent::{MeasureOptions, measure},
    geojson::{BodyCrs, ScanOptions, scalar_text},
};
use geoclaim_sources::{identity::IdRule, read::RawBody};
use parking_lot::{Mutex, MutexGuard};
use serde_json::value::RawValue;

use super::PublishSettings;

/// Maximum number of features whose properties are compared.
const MAX_FEATURES: u64 = 10_000;

/// Maximum number of suggestions.
const MAX_SUGGESTIONS: usize = 3;

/// Words in the name of a property that identifies something, the best first. An export has its
/// ids in `feature_id`.
const WORDS: [&str; 8] = [
    "feature_id",
    "uuid",
    "id",
    "code",
    "key",
    "iso",
    "ref",
    "name",
];

/// Features without an id, and the values of their properties.
#[derive(Debug, Default)]
pub(super) struct MissingIds(Mutex<Seen>);

#[derive(Debug, Default)]
struct Seen {
    features: u64,
    /// Number of features with the member `id`.
    with_member_id: u64,
    /// Hashes of the values of each property that every feature has, and that has no value twice.
    unique: BTreeMap<String, HashSet<u64>>,
}

impl MissingIds {
    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.0.lock()
    }

    /// Returns whether a body that cannot be published is valid, but has no id. Remembers its
    /// properties.
    pub(super) fn add_if_without_id(
        &self,
        raw: &RawBody,
        crs: BodyCrs,
        settings: &PublishSettings,
    ) -> bool {
        let options = MeasureOptions {
            scan: ScanOptions {
                crs,
                ..settings.measure.scan
            },
            ..MeasureOptions::default()
        };
        let Ok((_, members)) = measure(&raw.bytes, &options) else {
            return false;
        };
        let needs_id = matches!(settings.id_rule, IdRule::Member | IdRule::Property(_));
        if !needs_id || settings.id_rule.text(&raw.bytes, &members).is_some() {
            return false;
        }
        let properties = members.properties.map(|range| &raw.bytes[range]);
        let properties = properties.and_then(|text| serde_json::from_slice(text).ok());
        let mut seen = self.seen();
        seen.with_member_id += u64::from(members.id.is_some());
        seen.add(&properties.unwrap_or_default());
        true
    }

    /// Returns whether all features without an id have the member `id`.
    pub(super) fn have_member_ids(&self) -> bool {
        let seen = self.seen();
        seen.features > 0 && seen.with_member_id == seen.features
    }

    /// Returns the names of properties that would identify all features without an id, the best
    /// first. That is the one of the rule, if it differs only in case.
    pub(super) fn suggestions(&self, rule: &IdRule) -> Vec<String> {
        let mut names: Vec<String> = self.seen().unique.keys().cloned().collect();
        let is_meant = |name: &str| matches!(rule, IdRule::Property(it) if it.to_lowercase() == name.to_lowercase());
        names.sort_by_key(|name| (!is_meant(name), rank(name)));
        names.truncate(MAX_SUGGESTIONS);
        names
    }
}

impl Seen {
    fn add(&mut self, properties: &BTreeMap<String, &RawValue>) {
        self.features += 1;
        if self.features > MAX_FEATURES {
            return;
        }
        let hashes = properties.iter().filter_map(|(name, value)| {
            let text = scalar_text(value.get().as_bytes()).filter(|text| !text.is_empty())?;
            // A measured quantity is no id, even if no value occurs twice.
            let is_measured = !value.get().starts_with('"') && text.parse::<i64>().is_err();
            let mut hasher = DefaultHasher::new();
            text.hash(&mut hasher);
            (!is_measured).then(|| (name.clone(), hasher.finish()))
        });
        let hashes: BTreeMap<String, u64> = hashes.collect();
        if self.features == 1 {
            self.unique = hashes
                .into_iter()
                .map(|(name, hash)| (name, [hash].into()))
                .collect();
            return;
        }
        self.unique
            .retain(|name, values| hashes.get(name).is_some_and(|hash| values.insert(*hash)));
    }
}

/// Returns how well a name fits a property that identifies something. Lower is better.
fn rank(name: &str) -> usize {
    let name = name.to_lowercase();
    let is_exact = WORDS.iter().position(|word| name == *word);
    let has_word = WORDS
        .iter()
        .position(|word| name.ends_with(word) || name.starts_with(word));
    is_exact
        .or(has_word.map(|at| at + WORDS.len()))
        .unwrap_or(2 * WORDS.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_properties_that_tell_all_features_apart_are_suggested() {
        let missing = MissingIds::default();
        for (code, kind) in [("CH", "country"), ("FR", "country")] {
            let text = format!(
                r#"{{"type":"Feature","geometry":null,"properties":{{"kind":"{kind}","pop":{},"name":"n{code}","iso_a2":"{code}","area":{}.5,"note":null}}}}"#,
                code.len() + usize::from(code == "FR"),
                code.len() + usize::from(code == "FR"),
            );
            let raw = RawBody {
                bytes: text.into(),
                place: Default::default(),
            };
            assert!(missing.add_if_without_id(&raw, BodyCrs::Wgs84, &PublishSettings::default()));
        }
        assert_eq!(
            missing.suggestions(&IdRule::Member),
            ["name", "iso_a2", "pop"]
        );
    }
}
