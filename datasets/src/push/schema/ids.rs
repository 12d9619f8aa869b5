//! Keeps the source of a table's ids from changing unasked, and a withheld key from becoming the ids.

use std::collections::BTreeSet;

use geoclaim_common::{Fault, FaultKind, Setting, ToMessage, schema::ColumnType};
use geoclaim_producer::{IdRule, publish::table::SourceFacts, source::EarlierKey};
use geoclaim_shard::plumbing::NoticeList;

use crate::{
    Notice,
    push::input::{read::InputFacts, tables::InputTable},
    release::{IdSource, InputRules, Release, ReleasedTable, has_name},
};

/// How the rows of a table are going to be identified.
pub(crate) struct IdPlan {
    pub(crate) rule: IdRule,
    pub(crate) key: EarlierKey,
    pub(crate) hides_key: bool,
    /// Whether the job names a rule that the table has not had.
    pub(crate) is_requested: bool,
    /// The remembered rules; `None` if the table is new, or the job asks for other ids.
    remembered_rules: Option<InputRules>,
}

/// Returns the rules of a table, with the source of its ids as far as its manifest shows that.
pub(crate) fn with_id_source(table: &ReleasedTable) -> InputRules {
    InputRules {
        id_source: table.id_source(),
        ..table.rules.clone()
    }
}

pub(crate) fn describe_id_source(source: &IdSource) -> String {
    match source {
        IdSource::Key(names) => format!("the key {names:?}"),
        IdSource::Positions => "the positions of the rows".to_owned(),
        IdSource::Content => "the content of the rows".to_owned(),
        IdSource::Member => "the members \"id\"".to_owned(),
        IdSource::Mixed => "several keys".to_owned(),
    }
}

pub(crate) fn warn_of_ids(notices: &NoticeList, table: &str, cause: impl ToMessage) {
    notices.give(Notice::UnexpectedIds {
        table: table.to_owned(),
        cause: cause.to_message().sentence(),
    });
}

pub(crate) fn rejected(cause: impl ToMessage) -> Fault {
    Fault::new(
        FaultKind::Rejected,
        message!("cannot push the input: {cause}"),
    )
}

/// Returns the refusal of the ids of a table.
fn refusal(table: &str, cause: impl ToMessage) -> Fault {
    let fault = rejected(cause);
    if table.is_empty() {
        return fault.about(Setting::IdRule);
    }
    fault.about(Setting::IdColumns).about(Setting::TableIdRule)
}

/// Refuses ids from a withheld column of the key, or from a member `id` of GeoJSON that repeats a
/// withheld property.
fn check_withheld(table: &str, facts: &InputFacts) -> Result<(), Fault> {
    let keys = facts.sources.iter().flat_map(|source| &source.key.withheld);
    let id_copies = facts
        .sources
        .iter()
        .filter_map(|source| source.id_copies.get())
        .flatten();
    let columns: BTreeSet<_> = keys.chain(id_copies.clone()).collect();
    if columns.is_empty() {
        return Ok(());
    }

    let cause = message!(
        "the ids are the values of {:?}, which the dataset leaves out; nothing was sent; hint: take other ids, or, if the key is public, name it among the columns to release",
        Vec::from_iter(columns)
    );
    if id_copies.count() == 0 {
        return Err(refusal(table, &cause));
    }
    // Ids from the content would not replace the member.
    Err(rejected(&cause).about(Setting::IdColumns))
}

/// Returns whether a table has positions although it has a column `id`. Only then can its source choose otherwise than
/// before. An earlier manifest does not tell positions from a key of floating-point numbers.
fn ignores_id_column(table: &ReleasedTable) -> bool {
    use ColumnType::{Int16, Int32, Int64, Text};
    let mut columns = table.schema.columns.iter();
    table.has_positional_ids()
        && columns.any(|column| {
            column.name.eq_ignore_ascii_case("id")
                && matches!(column.kind, Int16 | Int32 | Int64 | Text)
        })
}

/// Refuses the default ids for a new table that has the columns of a lost one, whose ids the publisher has chosen.
pub(crate) fn check_successor(table: &ReleasedTable, lost: &[&ReleasedTable]) -> Result<(), Fault> {
    let columns = table.column_names();
    for old in lost {
        let Some(source) = old.id_source() else {
            continue;
        };
        let is_chosen = !old.rules.id_rule().columns().is_empty() || source == IdSource::Content;
        let is_alike = old
            .column_names()
            .iter()
            .all(|name| has_name(&columns, name));
        if is_chosen && is_alike && table.rules.id_source.as_ref() != Some(&source) {
            let cause = message!(
                "it has the columns of a table that is gone, whose ids have come from {}; nothing was sent; hint: name the source of the ids",
                describe_id_source(&source)
            );
            return Err(refusal(&table.name, &cause));
        }
    }
    Ok(())
}

/// Returns where a rule finds the ids of one source.
fn id_source_of(rule: &IdRule, source: &SourceFacts) -> IdSource {
    if *rule == IdRule::Index {
        IdSource::Positions
    } else if !rule.columns().is_empty() {
        IdSource::Key(rule.columns().to_vec())
    } else if source.key.is_positional {
        IdSource::Positions
    } else if !source.key.columns.is_empty() {
        IdSource::Key(source.key.columns.clone())
    } else if *rule == IdRule::Content && source.schema.is_some() {
        IdSource::Content
    } else {
        IdSource::Member
    }
}

/// Returns whether some rules begin to withhold a column that the ids come from, or can come from.
fn begins_to_drop_key(old: &InputRules, rules: &InputRules) -> bool {
    match &old.id_source {
        Some(IdSource::Key(key)) => key
            .iter()
            .any(|name| rules.withholds(name) && !old.withholds(name)),
        Some(_) => false,
        None => !rules.has_same_choice(old),
    }
}

/// Returns the key that a reader must keep to, for a table whose `old` rules stay.
fn earlier_key(
    old: &InputRules,
    earlier: Option<&ReleasedTable>,
    input: &InputTable,
) -> EarlierKey {
    if !matches!(old.id_rule(), IdRule::Member | IdRule::Content) {
        return EarlierKey::Unknown;
    }
    match &old.id_source {
        Some(IdSource::Key(names)) => EarlierKey::Columns(names.clone()),
        Some(IdSource::Positions | IdSource::Content) => EarlierKey::Absent,
        None if earlier.is_some_and(ignores_id_column) && input.sources.len() == 1 => {
            EarlierKey::Absent
        }
        _ => EarlierKey::Unknown,
    }
}

impl IdPlan {
    /// Chooses the id rule of a table: the one that the job requests for it, else the remembered
    /// one. A rule for all tables replaces only a default. `rules` have the choice of columns for
    /// the next release.
    pub(crate) fn of(
        input: &InputTable,
        rules: &InputRules,
        before: Option<&Release>,
        has_stream: bool,
        notices: &NoticeList,
    ) -> Self {
        // The ids must match those in an existing topic. Otherwise the source takes its best key.
        let new_plan = |rule: IdRule| Self {
            key: if has_stream {
                EarlierKey::Unknown
            } else {
                EarlierKey::Open
            },
            hides_key: rule == IdRule::Content,
            is_requested: input.id_rule.is_some() || input.general_id_rule.is_some(),
            remembered_rules: None,
            rule,
        };

        let earlier = before.and_then(|latest| latest.table(&input.name));
        let remembered = earlier
            .map(with_id_source)
            .or_else(|| before?.rules_of(&input.name).cloned());
        let Some(old) = remembered else {
            let requested = input.id_rule.as_ref().or(input.general_id_rule.as_ref());
            return new_plan(requested.cloned().unwrap_or_default());
        };

        let rule = old.id_rule();
        let is_positional = earlier.is_some_and(ReleasedTable::has_positional_ids);
        let drops_key = begins_to_drop_key(&old, rules);
        // A rule for all tables replaces only a default, and never a key by something weaker.
        let is_default = rule == IdRule::Member && !input.is_beside_new;
        let general = input
            .general_id_rule
            .as_ref()
            .filter(|general| match general {
                IdRule::Content => {
                    (is_default && is_positional) || (drops_key && rule.columns().is_empty())
                }
                other => is_default && !other.columns().is_empty(),
            });
        match input.id_rule.as_ref().or(general) {
            // The same content rule is a new choice if it now replaces a key that is withheld.
            Some(requested)
                if *requested != rule || (*requested == IdRule::Content && drops_key) =>
            {
                return new_plan(requested.clone());
            }
            None if input
                .general_id_rule
                .as_ref()
                .is_some_and(|general| *general != rule) =>
            {
                let cause = "the ids stay as they are, although there is another rule for all tables; to change them, name the table";
                warn_of_ids(
                    notices,
                    &input.name,
                    Setting::TableIdRule.after(Setting::IdColumns.after(cause)),
                );
            }
            _ => {}
        }

        Self {
            key: earlier_key(&old, earlier, input),
            hides_key: old.id_source == Some(IdSource::Content),
            is_requested: false,
            remembered_rules: Some(old),
            rule,
        }
    }

    /// Returns where the rule has found the ids, for all sources together. An export keeps the
    /// remembered source.
    pub(crate) fn source_in(&self, facts: &InputFacts) -> IdSource {
        let remembered_source = self
            .remembered_rules
            .as_ref()
            .and_then(|old| old.id_source.clone());
        if let Some(source) = remembered_source
            && facts.is_export()
        {
            return source;
        }

        let mut id_sources: Vec<_> = facts
            .sources
            .iter()
            .map(|source| id_source_of(&self.rule, source))
            .collect();
        id_sources.dedup();
        if let [only] = &id_sources[..] {
            only.clone()
        } else if id_sources.contains(&IdSource::Positions) {
            IdSource::Mixed
        } else {
            IdSource::Member
        }
    }

    /// Refuses ids that are the values of a withheld column. Warns if the input has a better key,
    /// or if a key column is not among the chosen ones.
    pub(crate) fn check_key(
        &self,
        table: &ReleasedTable,
        facts: &InputFacts,
        notices: &NoticeList,
    ) -> Result<(), Fault> {
        if !matches!(self.rule, IdRule::Member | IdRule::Content) {
            return Ok(());
        }
        check_withheld(&table.name, facts)?;

        let ReleasedTable { name, rules, .. } = table;
        let keys = || facts.sources.iter().map(|source| &source.key);
        if let Some(key) = keys().find(|key| {
            !key.unused.is_empty() && !key.unused.iter().any(|column| rules.withholds(column))
        }) {
            let prefix = if name.is_empty() {
                String::new()
            } else {
                format!("{name}.")
            };
            let columns = key
                .unused
                .iter()
                .map(|column| format!("{prefix}{column}"))
                .collect::<Vec<_>>()
                .join(",");
            let cause = format!(
                "the ids still come from {}, although the input has a better key; to change all ids once, push with --id-columns {} --max-delete 100percent --allow-schema-change",
                describe_id_source(&self.source_in(facts)),
                geoclaim_common::platform::shell_word(&columns)
            );
            warn_of_ids(notices, name, cause);
        }

        // A key remains the source of the ids even if the choice of columns leaves it out.
        let unlisted = keys().flat_map(|key| &key.columns).find(|column| {
            facts
                .sources
                .iter()
                .any(|source| source.left_out.contains(column))
                && self
                    .remembered_rules
                    .as_ref()
                    .is_none_or(|old| !old.withholds(column))
        });
        if let Some(column) = unlisted {
            let cause = format!(
                "the column {column:?} is not chosen, but its values are released as the ids; if they are private, take other ids"
            );
            warn_of_ids(notices, name, cause);
        }
        Ok(())
    }

    /// Refuses a compared table whose ids have another source, although the job has not asked for that.
    pub(crate) fn check_source(
        &self,
        table: &ReleasedTable,
        earlier: Option<&ReleasedTable>,
    ) -> Result<(), Fault> {
        let old = self
            .remembered_rules
            .as_ref()
            .and_then(|rules| rules.id_source.as_ref());
        let (Some(old), Some(new)) = (old, &table.rules.id_source) else {
            return Ok(());
        };
        if old == new {
            return Ok(());
        }

        // If no row counts as changed or deleted, the new source has given each row its former id.
        let keeps_ids = earlier.is_some() && table.counts.changed + table.counts.deleted == 0;
        let is_allowed = match (old, new) {
            (IdSource::Mixed, _) | (_, IdSource::Mixed) => true,
            (_, IdSource::Positions) | (IdSource::Key(_), IdSource::Content) => false,
            (IdSource::Positions | IdSource::Content, _) => keeps_ids,
            (IdSource::Key(old), IdSource::Key(new)) => {
                let before = earlier.map(ReleasedTable::column_names).unwrap_or_default();
                let now = table.column_names();
                // A key column counts as renamed if its old name is gone, and its new name is new.
                let is_renamed = old.len() == new.len()
                    && old.iter().zip(new).all(|(old, new)| {
                        old == new || !(now.contains(old) || before.contains(new))
                    });
                keeps_ids || is_renamed
            }
            // GeoJSON does not say where its ids come from.
            _ => true,
        };
        if is_allowed {
            return Ok(());
        }

        let cause = message!(
            "its ids have come from {}, and would come from {}; nothing was sent; hint: check the input, or name the source of the ids",
            describe_id_source(old),
            describe_id_source(new)
        );
        Err(refusal(&table.name, &cause))
    }
}
