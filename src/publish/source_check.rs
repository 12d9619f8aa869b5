//! Keeps another source with the name of the writer from replacing a topic.
//!
//! All files are one writer, and so are all tables of one name. So a file must have the columns of the last one, and
//! the table of another database must have nearly the same rows.

use std::collections::BTreeSet;

use geoclaim_common::{Fault, Setting, values::members};
use geoclaim_shard::plumbing::{DeleteLimit, DeleteRule, Turnover};

/// The names of the properties of a whole input.
#[derive(Debug)]
pub(super) struct PropertyNames {
    /// Those that each published feature had, and no feature of the input so far.
    pub(super) lacking: BTreeSet<String>,
    /// Those that each feature so far has had; `None` before the first one.
    pub(super) common: Option<Vec<String>>,
}

impl PropertyNames {
    /// Adds the JSON of the properties of a feature.
    pub(super) fn add(&mut self, properties: &[u8]) {
        let members = str::from_utf8(properties).ok().and_then(members);
        let members = members.unwrap_or_default();
        let names = members.iter().map(|(name, _)| &**name);
        // Most features have the same names in the same order.
        if self
            .common
            .as_ref()
            .is_some_and(|common| names.clone().eq(common))
        {
            return;
        }

        let common = self
            .common
            .get_or_insert_with(|| names.clone().map(str::to_owned).collect());
        let names: BTreeSet<_> = names.collect();
        common.retain(|name| names.contains(&**name));
        self.lacking.retain(|name| !names.contains(&**name));
    }
}

/// Fails if the topic and the table are of databases with different `names`, and too many features would `differ`: change
/// or go. A database that is restored under another name passes.
pub(super) fn check_database(
    names: [Option<&str>; 2],
    differ: u64,
    existing: u64,
    limit: DeleteLimit,
) -> Result<(), Fault> {
    let is_database = true;
    match names {
        [Some(known), Some(given)]
            if known != given
                && !DeleteRule::new(limit, is_database)
                    .allows(Turnover::new(existing, differ, 0)) =>
        {
            let detail = message!(
                "cannot publish the table of the database {given:?}: the topic has that of {known:?}, and {differ} of its {existing} features \
                 would change or go; nothing was sent; hint: check the URL; hint: if this database replaces the other, publish once with the limit 100%"
            );
            Err(Fault::malformed(detail)
                .about(Setting::MaxDelete)
                .of_other_writer())
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_column_is_common_if_each_feature_has_it_and_lacking_if_none_has() {
        let mut survey = PropertyNames {
            lacking: ["depth", "name", "note"].map(str::to_owned).into(),
            common: None,
        };

        for properties in [
            r#"{"name":"a","kind":1,"rare":null}"#,
            r#"{"kind":{"depth":2},"n\u0061me":null}"#,
            r#"{"name":"c","kind":3,"note":""}"#,
        ] {
            survey.add(properties.as_bytes());
        }

        assert_eq!(Vec::from_iter(survey.lacking), ["depth"]);
        assert_eq!(survey.common.unwrap(), ["name", "kind"]);
    }
}
