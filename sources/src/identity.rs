//! Ids of features, and names of runs.

use std::ops::Range;

pub use geoclaim_common::clock::new_run;
use geoclaim_common::{
    Clock as _, Digest, Message, Setting, clock::SystemClock, envelope::check_id, limits,
};
use geoclaim_geometry::geojson::{MemberRanges, member, scalar_text};

/// Length of an id that is made from a digest.
const DIGEST_CHARS: usize = 32;

/// Source of a feature's id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
#[non_exhaustive]
pub enum IdRule {
    /// The feature's own id, such as the field `id` in GeoJSON, or the primary key of a GeoPackage.
    #[default]
    Member,
    /// Property with this name, or else the nested one with this path, such as `core.id`.
    #[cfg_attr(feature = "clap", value(skip))]
    Property(String),
    /// Index of the feature in the input, from 0. The count continues from one file to the next.
    Index,
    /// The feature's own id, or a hash of its content if it has none. A changed feature without an
    /// id then counts as a new feature.
    Content,
    /// Properties with these names. Their values are joined by `/`, and have `%2F` for that sign and `%25` for `%`.
    #[cfg_attr(feature = "clap", value(skip))]
    Properties(Vec<String>),
}

impl IdRule {
    /// Returns the rule that takes the ids from one or more properties. Without a name, it is the default.
    pub fn of_columns(names: impl IntoIterator<Item: Into<String>>) -> Self {
        let mut names: Vec<String> = names.into_iter().map(Into::into).collect();
        if names.len() > 1 {
            return Self::Properties(names);
        }
        names.pop().map_or(Self::Member, Self::Property)
    }

    /// Returns the properties that the rule names.
    pub fn columns(&self) -> &[String] {
        match self {
            Self::Property(name) => std::slice::from_ref(name),
            Self::Properties(names) => names,
            _ => &[],
        }
    }

    /// Returns the id as the body contains it; `None` if it has none.
    #[doc(hidden)]
    pub fn text(&self, body: &[u8], members: &MemberRanges) -> Option<String> {
        let range = match self {
            Self::Index => None,
            Self::Member | Self::Content => members.id.clone(),
            Self::Property(name) => property(body, members.properties.clone()?, name),
            Self::Properties(names) => {
                return id_of_properties(body, members.properties.clone()?, names);
            }
        };
        id_of_value(&body[range?])
    }

    /// Returns the `feature_id` of a body.
    ///
    /// # Errors
    /// Returns an error text if the feature has no id, or if the id is empty, too long or contains
    /// NUL.
    pub fn feature_id(
        &self,
        body: &[u8],
        members: &MemberRanges,
        index: u64,
    ) -> Result<String, Message> {
        match (self, self.text(body, members)) {
            (Self::Index, _) => Ok(index.to_string()),
            (Self::Content, None) => {
                let digest = Digest::of(body).to_string();
                Ok(digest[..DIGEST_CHARS].to_owned())
            }
            (_, Some(id)) => match check_id("the feature's id", &id, limits::FEATURE_ID_BYTES) {
                Ok(()) => Ok(id),
                Err(fault) => Err(fault.message),
            },
            (Self::Property(name), None) => Err(message!(
                "cannot use the property {name:?} as the id: it has no string or number"
            )),
            (Self::Properties(names), None) => Err(message!(
                "cannot use the properties {names:?} as the id: one of them has no string or number"
            )),
            (Self::Member, None) => Err(Setting::IdRule.after(message!(
                "the feature has no id; hint: take the id from a property, or from the content"
            ))),
        }
    }
}

/// Returns the range of the value of a property. Unless one has this very name, it is a path as in a
/// filter: names between dots, each of which can be in double quotes.
pub fn property(body: &[u8], properties: Range<usize>, path: &str) -> Option<Range<usize>> {
    if let Some(value) = member(body, properties.clone(), path) {
        return Some(value);
    }

    let mut is_quoted = false;
    path.split(|letter| {
        is_quoted ^= letter == '"';
        letter == '.' && !is_quoted
    })
    .try_fold(properties, |object, name| {
        member(body, object, name.trim_matches('"'))
    })
}

fn id_of_value(json: &[u8]) -> Option<String> {
    let id = scalar_text(json)?;
    let is_number = !json.starts_with(b"\"");
    Some(if is_number { number_id(id) } else { id })
}

/// Returns the id for the values of a key, which are JSON; `None` if one is null or nested.
pub(crate) fn joined_id(values: &[impl AsRef<[u8]>]) -> Option<String> {
    if let [only] = values {
        return id_of_value(only.as_ref());
    }
    let parts: Option<Vec<_>> = values.iter().map(|json| id_part(json.as_ref())).collect();
    Some(parts?.join("/"))
}

/// Returns one value of a composite key, with the separator escaped.
fn id_part(json: &[u8]) -> Option<String> {
    match json {
        b"true" | b"false" => Some(String::from_utf8_lossy(json).into_owned()),
        _ => Some(id_of_value(json)?.replace('%', "%25").replace('/', "%2F")),
    }
}

/// Returns the id that some properties of a body give it.
pub(crate) fn id_of_properties(
    body: &[u8],
    properties: Range<usize>,
    names: &[String],
) -> Option<String> {
    let values: Option<Vec<_>> = names
        .iter()
        .map(|name| Some(&body[property(body, properties.clone(), name)?]))
        .collect();
    joined_id(&values?)
}

/// Returns the id for a number: without decimals that are zero. Some software, for example pandas,
/// writes the same id as 5 or as 5.0.
pub fn number_id(number: String) -> String {
    let integer = number.trim_end_matches('0').strip_suffix('.');
    integer.map(str::to_owned).unwrap_or(number)
}

/// Source of unique event ids: the time in milliseconds, then consecutive numbers from a random one on.
/// Such ids compress well, and a ledger stores them next to each other.
///
/// Consumers read the time with [`generated_at`](geoclaim_common::order::generated_at), to tell a new
/// event from a possible retry.
#[derive(Debug)]
pub struct EventIds {
    /// Numbers of the ids so far.
    numbers: Range<u128>,
    /// Time of the last id. It never falls, so that the ids ascend.
    millis: i64,
}

/// Number of bits of an event id after its time.
const NUMBER_BITS: u32 = 80;

impl Default for EventIds {
    fn default() -> Self {
        // The digit 4 of the version, and 74 random bits.
        let first = uuid::Uuid::new_v4().as_u128() % (1 << NUMBER_BITS);
        Self {
            numbers: first..first,
            millis: 0,
        }
    }
}

impl EventIds {
    /// Returns the next id, of 32 hexadecimal digits.
    pub fn take(&mut self) -> String {
        self.millis = self.millis.max(SystemClock.now().as_millis());
        let time = u128::from(self.millis.unsigned_abs()) << NUMBER_BITS;
        let id = uuid::Uuid::from_u128(time | self.numbers.end).simple();
        self.numbers.end += 1;
        id.encode_lower(&mut uuid::Uuid::encode_buffer()).to_owned()
    }

    /// Returns whether [`take`](Self::take) has returned this id.
    pub fn has_made(&self, id: &str) -> bool {
        u128::from_str_radix(id, 16)
            .is_ok_and(|id| self.numbers.contains(&(id % (1 << NUMBER_BITS))))
    }
}

/// Returns whether a run has a name of its own, and not one like those of [`new_run`].
pub fn is_named(run: &str) -> bool {
    !uuid::Uuid::try_parse(run).is_ok_and(|id| id.get_version_num() == 7)
}

#[cfg(test)]
mod tests {
    use super::*;
    use geoclaim_geometry::extent::{MeasureOptions, measure};

    fn feature_id(rule: &IdRule, body: &str) -> Result<String, String> {
        let (_, members) = measure(body.as_bytes(), &MeasureOptions::default()).unwrap();
        rule.feature_id(body.as_bytes(), &members, 7)
            .map_err(|why| why.to_string())
    }

    #[test]
    fn a_generated_event_id_tells_its_time_and_its_source_and_no_other_id_does() {
        use geoclaim_common::order::generated_at;

        let mut ids = EventIds::default();
        let before = SystemClock.now();
        let id = ids.take();
        let after = SystemClock.now();
        assert!((before..=after).contains(&generated_at(&id, after).unwrap()));
        assert!(ids.has_made(&id) && !ids.has_made(&EventIds::default().take()));
        let timed = uuid::Uuid::now_v7().simple().to_string();
        for other in [
            "17",
            "9f1c2a7be0d34c1a8b5e6f708192a3b4",
            &timed,
            &"é".repeat(16),
        ] {
            assert_eq!(generated_at(other, after), None, "{other}");
        }
    }

    #[test]
    fn a_whole_number_with_decimals_is_the_same_id() {
        let id = |id: &str| {
            let body = format!(r#"{{"type":"Feature","id":{id},"geometry":null}}"#);
            feature_id(&IdRule::Member, &body).unwrap()
        };
        assert_eq!([id("5"), id("5.0"), id("50.00")], ["5", "5", "50"]);
        assert_eq!([id("0.0"), id("-7.0"), id("5.10")], ["0", "-7", "5.10"]);
        assert_eq!(
            [id(r#""5.0""#), id("1e2"), id("100")],
            ["5.0", "1e2", "100"]
        );
    }

    #[test]
    fn an_identity_is_a_string_or_a_number_as_it_is_written() {
        let body = r#"{"type":"Feature","id":12.50,"properties":{"A3":"N\u00e9","n":null},"geometry":null}"#;
        assert_eq!(feature_id(&IdRule::Member, body).unwrap(), "12.50");
        assert_eq!(
            feature_id(&IdRule::Property("A3".into()), body).unwrap(),
            "Né"
        );
        assert_eq!(feature_id(&IdRule::Index, body).unwrap(), "7");
        assert_eq!(feature_id(&IdRule::Content, body).unwrap(), "12.50");
        let without = r#"{"type":"Feature","geometry":null}"#;
        assert_eq!(feature_id(&IdRule::Content, without).unwrap().len(), 32);
        assert!(
            feature_id(&IdRule::Property("n".into()), body)
                .unwrap_err()
                .contains("\"n\"")
        );
    }

    #[test]
    fn a_path_names_a_nested_property_unless_one_has_that_name() {
        let body = r#"{"type":"Feature","geometry":null,"properties":
            {"a": {"b": 1, "c": {"d.e": 2, "f": 3}, "g": [4]}, "a.b": 5}}"#;
        let id = |path: &str| feature_id(&IdRule::Property(path.into()), body).ok();
        for (path, value) in [("a.b", 5), ("a.c.f", 3), ("a.c.\"d.e\"", 2), ("\"a\".b", 1)] {
            assert_eq!(id(path), Some(value.to_string()), "{path}");
        }
        for path in ["a.c", "a.f", "a.c.f.x", "a.g.0", "a.", "b"] {
            assert_eq!(id(path), None, "{path}");
        }
    }

    #[test]
    fn a_feature_without_identity_is_told_what_helps() {
        let error = feature_id(
            &IdRule::Member,
            r#"{"type":"Feature","id":null,"geometry":null}"#,
        )
        .unwrap_err();
        assert_eq!(
            error,
            "the feature has no id; hint: take the id from a property, or from the content (setting `id_rule`)"
        );
    }
}
