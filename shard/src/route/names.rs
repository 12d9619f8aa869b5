//! Names of the regional topics.

use std::collections::HashMap;

use geoclaim_common::{Fault, Setting};
use geoclaim_consumer::areas::AreaSet;

use crate::{Connection, topics::default_dead_letters};

/// Stands for the name of an area in the name of a topic.
pub(crate) const PLACEHOLDER: &str = "{area}";

/// Maximum number of areas.
const MAX_AREAS: usize = 10_000;

/// Maximum length of the name of a topic in Kafka.
const NAME_BYTES: usize = 249;

/// Returns the topic of each area.
///
/// # Errors
/// Refuses a name that Kafka does not allow, or cannot tell from another.
pub(crate) fn topics_of(
    source: &Connection,
    pattern: &str,
    areas: &AreaSet,
) -> Result<Vec<String>, Fault> {
    let ids = areas.all().ids();
    if ids.is_empty() || ids.len() > MAX_AREAS {
        return Err(Fault::configuration(message!(
            "cannot route to {} areas: each needs a topic; hint: give 1 to {MAX_AREAS}",
            ids.len()
        )));
    }

    let mut topic_users = HashMap::from([
        (folded(source.topic_name()), "the input".to_owned()),
        (
            folded(&source.dead_letter_topic_name()),
            "the dead letters of the input".to_owned(),
        ),
    ]);
    let mut topics = Vec::new();
    for id in ids {
        let topic = pattern.replace(PLACEHOLDER, id);
        let letters = default_dead_letters(&topic);
        let cannot = |cause: String| {
            let detail = message!(
                "cannot route the area {id:?} to the topic {topic:?}: {cause}; hint: change the id of the area, or the name of the sink"
            );
            Fault::configuration(detail).about(Setting::Sink)
        };

        let has_legal_characters = topic
            .chars()
            .all(|character| character.is_ascii_alphanumeric() || "._-".contains(character));
        if !has_legal_characters || matches!(&*topic, "" | "." | "..") {
            return Err(cannot(
                "a topic can have only the letters a to z and A to Z, digits, '.', '_' and '-'"
                    .to_owned(),
            ));
        }
        if letters.len() > NAME_BYTES {
            return Err(cannot(format!(
                "the topic of its dead letters would have more than {NAME_BYTES} characters"
            )));
        }

        for (name, user) in [
            (&topic, format!("the area {id:?}")),
            (&letters, format!("the dead letters of the area {id:?}")),
        ] {
            if let Some(other) = topic_users.insert(folded(name), user) {
                return Err(cannot(format!(
                    "{name} collides with the topic for {other}, where case, '.' and '_' make no difference"
                )));
            }
        }
        topics.push(topic);
    }
    Ok(topics)
}

/// Kafka takes a dot for an underscore, and some file systems of brokers and stores ignore case.
fn folded(topic: &str) -> String {
    topic.replace('.', "_").to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use geoclaim_consumer::areas::Area;
    use geoclaim_geometry::Bbox;

    use super::*;

    fn topics(pattern: &str, ids: &[&str]) -> Result<Vec<String>, String> {
        let areas = ids.iter().map(|id| Area::from_bbox(*id, &Bbox::WORLD));
        let source = Connection::kafka("localhost:1", "world", "store");
        topics_of(&source, pattern, &AreaSet::new(areas.collect()))
            .map_err(|fault| fault.to_string())
    }

    #[test]
    fn each_area_gets_a_topic() {
        assert_eq!(topics("r.{area}", &["a", "B-1"]).unwrap(), ["r.a", "r.B-1"]);
    }

    #[test]
    fn invalid_and_colliding_names_are_refused() {
        let long = "a".repeat(240);
        for (ids, cause) in [
            (&["Zürich"][..], "only the letters"),
            (&["a b"], "only the letters"),
            (&[".."], "only the letters"),
            (&[&*long], "249 characters"),
            (&["a", "a"], "for the area \"a\""),
            (&["a.b", "A_b"], "for the area \"a.b\""),
            (&["a", "a.dead-letters"], "dead letters of the area"),
            (&["World"], "for the input"),
            (&[], "0 areas"),
        ] {
            let detail = topics("{area}", ids).unwrap_err();
            assert!(detail.contains(cause), "{detail}");
        }
    }
}
