//! Finds the id of a body without measuring it.

use geoclaim_geometry::geojson::{Cursor, GeoJsonType, MemberRanges, member};
use serde::de::IgnoredAny;

use super::RawBody;
use crate::identity::IdRule;

impl RawBody {
    /// Returns the id that a body has if it is valid, without reading its coordinates. Returns `None` if
    /// only measuring can tell.
    pub fn id_at_a_glance(&self, rule: &IdRule) -> Option<String> {
        let body = &*self.bytes;
        let mut members = MemberRanges {
            kind: GeoJsonType::Feature,
            id: None,
            properties: None,
            geometry: None,
            open_rings: 0,
        };

        let mut cursor = Cursor::at(body, 0);
        cursor.skip_whitespace();
        cursor.open_object().ok()?;
        // To the end, because the last of several members with one name counts.
        while let Some(key) = cursor.next_key().ok()? {
            let start = cursor.position();
            match cursor.peek()? {
                b'{' => cursor.skip_object_unchecked().ok()?,
                _ => cursor.skip_value().ok()?,
            }
            if cursor.key_is(&key, "id") {
                members.id = Some(start..cursor.position());
            } else if cursor.key_is(&key, "properties") {
                members.properties = Some(start..cursor.position());
            }
        }

        // An id from the content is the digest of the corrected body, which only measuring knows.
        let rule = match rule {
            IdRule::Content => &IdRule::Member,
            other => other,
        };
        rule.feature_id(body, &members, self.place.index).ok()
    }

    /// Returns the id of a body that cannot be published. Only a feature in valid JSON has one: other text can
    /// hide further features, or stand for them, as the error of a service does.
    pub fn id_of_rejected(&self, rule: &IdRule) -> Option<Box<str>> {
        serde_json::from_slice::<IgnoredAny>(&self.bytes).ok()?;
        member(&self.bytes, 0..self.bytes.len(), "type")
            .filter(|kind| self.bytes[kind.clone()] == *br#""Feature""#)?;
        self.id_at_a_glance(rule).map(String::into_boxed_str)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::read::SourceLocation;

    #[test]
    fn a_glance_finds_the_id_wherever_it_is_or_none() {
        let geometry = r#""geometry":{"type":"Point","coordinates":[1,2],"id":"inner}"}"#;
        let name = IdRule::Property("name".into());
        for (rule, members, id) in [
            (&IdRule::Member, r#""id":5.0"#, Some("5")),
            (&IdRule::Member, r#""id":"a","\u0069d":"b""#, Some("b")),
            (&IdRule::Member, r#""id":"a","id":null"#, None),
            (&IdRule::Content, r#""id":"a""#, Some("a")),
            (&IdRule::Content, r#""properties":null"#, None),
            (&IdRule::Index, r#""id":"a""#, Some("7")),
            (&name, r#""id":"a","properties":{"name":"n"}"#, Some("n")),
            (&name, r#""properties":null"#, None),
        ] {
            let raw = RawBody {
                bytes: format!(r#" {{"type":"Feature",{geometry},{members}}}"#).into(),
                place: SourceLocation::in_table(7, false),
            };
            assert_eq!(raw.id_at_a_glance(rule).as_deref(), id, "{members}");
        }
    }

    #[test]
    fn only_a_rejected_body_that_is_one_feature_has_an_id() {
        for (text, id) in [
            (
                r#"{"type":"Feature","id":7,"geometry":{"type":"Point"}}"#,
                Some("7"),
            ),
            (r#"{"id":"too_many_requests"}"#, None),
            (
                r#"{"type":"Feature","id":7,"geometry":null}{"type":"Feature","id":8}"#,
                None,
            ),
            (
                r#"{"type":"Feature","id":7,"geometry":{"type":{"type":"Feature","id":8}"#,
                None,
            ),
        ] {
            let raw = RawBody {
                bytes: text.into(),
                place: SourceLocation::default(),
            };
            assert_eq!(raw.id_of_rejected(&IdRule::Member).as_deref(), id, "{text}");
        }
    }
}
