//! Names of topics in which `{table}` stands for each table of a database.

use std::{collections::BTreeSet, fmt};

use geoclaim_common::{Fault, FaultKind, Setting, retention::topics_with_writers, store::Store};

/// What stands for the name of a table, in a topic and in the other names of a job.
pub const TABLE_PLACEHOLDER: &str = "{table}";

/// The name of a topic with [`TABLE_PLACEHOLDER`] in it, such as `agency.{table}`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicTemplate {
    before: String,
    after: String,
}

impl TopicTemplate {
    /// Reads the name of a topic. Returns `None` if it has no placeholder, and fails if it has several.
    pub fn of(topic: &str) -> Result<Option<Self>, Fault> {
        let Some((before, after)) = topic.split_once(TABLE_PLACEHOLDER) else {
            return Ok(None);
        };
        if after.contains(TABLE_PLACEHOLDER) {
            return Err(Fault::configuration(message!(
                "cannot use the topic {topic:?}: it has {TABLE_PLACEHOLDER} twice; hint: remove one"
            )));
        }
        Ok(Some(Self {
            before: before.to_owned(),
            after: after.to_owned(),
        }))
    }

    /// Returns the table of a topic that fits the template.
    pub fn table_of<'a>(&self, topic: &'a str) -> Option<&'a str> {
        let table = topic
            .strip_prefix(&self.before)?
            .strip_suffix(&self.after)?;
        is_table_name(table).then_some(table)
    }

    /// Returns the tables whose topics have a writer's file in the store.
    pub async fn tables_in(&self, store: &Store) -> Result<BTreeSet<String>, Fault> {
        let topics = topics_with_writers(store).await?;
        let tables = topics.iter().filter_map(|topic| self.table_of(topic));
        Ok(tables.map(str::to_owned).collect())
    }

    /// Returns the error of a command that has found no table.
    pub fn without_tables(&self) -> Fault {
        let detail = message!(
            "cannot find the topics of {self}: the store lists none of them; hint: check the template and the store"
        );
        Fault::new(FaultKind::Missing, detail).about(Setting::Topic)
    }
}

impl fmt::Display for TopicTemplate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{TABLE_PLACEHOLDER}{}", self.before, self.after)
    }
}

/// Returns whether the placeholder can stand for this name. It has no dot, so that the default topic of dead letters
/// fits no template.
pub fn is_table_name(name: &str) -> bool {
    !name.is_empty()
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_template_fits_the_topics_of_tables_and_not_their_dead_letters() {
        let template = TopicTemplate::of("agency.{table}").unwrap().unwrap();
        assert_eq!(
            template.table_of("agency.flood-zones_2"),
            Some("flood-zones_2")
        );
        for other in ["agency.", "agency.zones.dead-letters", "other.zones"] {
            assert_eq!(template.table_of(other), None, "{other}");
        }
        assert_eq!(TopicTemplate::of("zones").unwrap(), None);
        assert!(TopicTemplate::of("{table}.{table}").is_err());
    }
}
