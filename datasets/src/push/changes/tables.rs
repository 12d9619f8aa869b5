//! Finds the table that each file of upserts and each list of deleted ids is for.

use std::path::Path;

use geoclaim_common::{Fault, Setting};
use geoclaim_producer::source::TableSet;
use geoclaim_shard::plumbing::NoticeList;

use super::DeletedIds;
use crate::{
    Notice, PushJob, Source,
    base::selection::{listed, needs_one_table},
    push::input::tables::{InputTable, TableRequest, column_choices, with_columns},
    release::Release,
};

/// The changes of one table.
pub(super) struct TableChanges {
    pub(super) input: InputTable,
    pub(super) deleted: Vec<DeletedIds>,
}

/// Returns the names of the file of a source, without its endings, and of its folder.
fn stems(source: &Source) -> impl Iterator<Item = &str> {
    let name = source
        .name()
        .trim_end_matches(".gz")
        .trim_end_matches(".zst");
    let paths = Path::new(name).ancestors().take(2);
    paths.filter_map(|path| path.file_stem()?.to_str())
}

/// Returns the table whose name a file has, or else its folder.
fn table_named_like<'t>(source: &Source, tables: &'t [String]) -> Option<&'t String> {
    stems(source).find_map(|stem| {
        let exact = tables.iter().find(|table| *table == stem);
        exact.or_else(|| tables.iter().find(|table| table.eq_ignore_ascii_case(stem)))
    })
}

/// Returns whether a list of ids has the name of a table in its own, as `rivers_deleted.csv` has.
fn mentions(list: &DeletedIds, table: &str) -> bool {
    let DeletedIds::File(source) = list else {
        return false;
    };
    // With an underscore at each end, only whole words match.
    let words = |name: &str| format!("_{}_", name.to_lowercase().replace(['-', '.', ' '], "_"));
    stems(source).any(|stem| words(stem).contains(&words(table)))
}

/// Returns the table that a list of deleted ids is for. `names` are all tables, `changeable` those that
/// the job may change, and `upserted` those that it has upserts for.
fn table_of_list(
    list: &DeletedIds,
    names: &[String],
    changeable: &[String],
    upserted: &[String],
) -> Result<String, Fault> {
    if let Some(name) = list.table() {
        return Ok(name.to_owned());
    }
    if let DeletedIds::File(source) = list
        && let Some(name) = table_named_like(source, names)
    {
        return Ok(name.clone());
    }
    // The list goes with the only upserts, unless its name suggests another table.
    if let [only] = upserted
        && changeable
            .iter()
            .all(|table| table == only || !mentions(list, table))
    {
        return Ok(only.clone());
    }
    Err(needs_one_table("delete the ids", changeable))
}

/// Gives the sources to the one table that a job may change, unless one of them seems to be for
/// another. `names` are all tables.
fn assign_to_table(
    only: &str,
    sources: Vec<Source>,
    latest: &Release,
    names: &[String],
) -> Vec<Source> {
    // Beside a file with the name of the table, the others are other tables.
    let has_file_of_its_name = sources
        .iter()
        .any(|source| stems(source).next() == Some(only));
    let are_all_for_it = sources.iter().all(|source| {
        let is_withheld = stems(source)
            .next()
            .is_some_and(|stem| latest.rules.passes(stem));
        let is_for_it =
            table_named_like(source, names).map_or(!has_file_of_its_name, |table| table == only);
        source.refusal().is_none() && is_for_it && !is_withheld
    });
    if !are_all_for_it {
        return sources;
    }

    sources
        .into_iter()
        .map(|source| match source.table_name() {
            Some(_) => source,
            None => source.in_table(only),
        })
        .collect()
}

fn check_known(name: &str, tables: &[String]) -> Result<(), Fault> {
    if tables.iter().any(|table| table == name) {
        return Ok(());
    }
    let detail = message!(
        "cannot push changes to the table {name:?}: there are only {}; hint: name the table that they are for",
        listed(tables)
    );
    Err(Fault::configuration(detail).about(Setting::Tables))
}

impl DeletedIds {
    /// Returns the table that the job names for them.
    fn table(&self) -> Option<&str> {
        match self {
            Self::File(source) => source.table_name(),
            Self::Listed(table, _) => table.as_deref(),
        }
    }
}

impl PushJob {
    /// Assigns the upserts and the lists of deleted ids to the tables of a release. Returns them in
    /// the order of its tables, with the set of input tables that the upserts belong to. Blocks.
    pub(super) fn changes_by_table(
        &self,
        latest: &Release,
        notices: &NoticeList,
    ) -> Result<(Vec<TableChanges>, TableSet), Fault> {
        let mut deleted: Vec<_> = self
            .changes
            .iter()
            .flat_map(|lists| std::mem::take(&mut *lists.lock()))
            .collect();
        deleted.retain(|list| match list {
            DeletedIds::File(source) => !source.is_blank(),
            DeletedIds::Listed(_, ids) => !ids.is_empty(),
        });

        if !latest.has_names() {
            // For a topic, the name of a table chooses a layer of the input, as in its other pushes.
            if (self.names_tables() || deleted.iter().any(|list| list.table().is_some()))
                && !self.has_topic()
            {
                let detail = message!(
                    "cannot push changes to a named table: the dataset is one table without a name; hint: name no table"
                );
                return Err(Fault::configuration(detail).about(Setting::Tables));
            }
            let (input, set) = self.upserts_of_only_table(latest, notices)?;
            return Ok((vec![TableChanges { input, deleted }], set));
        }

        let names = latest.names();
        let changeable = match &self.tables {
            TableRequest::Named(changeable) => changeable.clone(),
            _ => names.clone(),
        };
        for name in &changeable {
            check_known(name, &names)?;
        }

        // A blank file counts too, so that a day without upserts does not change where the deleted
        // ids belong.
        let mut upserted: Vec<String> = self
            .sources
            .lock()
            .iter()
            .filter(|source| source.is_blank())
            .filter_map(|source| {
                source
                    .table_name()
                    .map(str::to_owned)
                    .or_else(|| table_named_like(source, &changeable).cloned())
            })
            .collect();
        let (inputs, set) = self.upserts_of_named_tables(latest, &changeable, notices)?;
        for input in &inputs {
            if input.sources.iter().any(|source| !source.is_blank()) {
                upserted.push(input.name.clone());
            }
        }
        upserted.sort();
        upserted.dedup();
        if upserted.is_empty() {
            upserted.clone_from(&changeable);
        }

        let mut tables: Vec<_> = inputs
            .into_iter()
            .map(|input| TableChanges {
                input,
                deleted: Vec::new(),
            })
            .collect();
        for list in deleted {
            let name = table_of_list(&list, &names, &changeable, &upserted)?;
            check_known(&name, &changeable)?;
            if let Some(changes) = tables.iter_mut().find(|changes| changes.input.name == name) {
                changes.deleted.push(list);
            }
        }
        Ok((tables, set))
    }

    /// Returns the upserts of a dataset whose table has no name.
    fn upserts_of_only_table(
        &self,
        latest: &Release,
        notices: &NoticeList,
    ) -> Result<(InputTable, TableSet), Fault> {
        if self.names_tables() && self.sources.lock().iter().all(Source::is_blank) {
            return Ok((InputTable::empty(""), TableSet::default()));
        }
        let (mut inputs, set) =
            // The rules are a copy, because changes must not alter what the dataset remembers.
            self.input_tables(Some(latest), &mut latest.rules.clone(), notices)?;
        Ok((inputs.pop().unwrap_or_else(|| InputTable::empty("")), set))
    }

    /// Returns the upserts of each table of a release. Only the `changeable` ones can have some.
    fn upserts_of_named_tables(
        &self,
        latest: &Release,
        changeable: &[String],
        notices: &NoticeList,
    ) -> Result<(Vec<InputTable>, TableSet), Fault> {
        let names = latest.names();
        self.check_table_id_rules(&names)?;
        let mut sources = std::mem::take(&mut *self.sources.lock());
        if let [only] = changeable {
            sources = assign_to_table(only, sources, latest, &names);
        }
        let choices = column_choices(&sources);
        for name in sources.iter().filter_map(Source::table_name) {
            check_known(name, changeable)?;
        }
        sources.retain(|source| !source.is_blank());

        let mut set = TableSet::of(sources, latest.rules.schema.as_deref())?;
        let present: Vec<_> = changeable
            .iter()
            .filter(|name| set.has(name))
            .cloned()
            .collect();
        let mut others = set.listed();
        others.retain(|name| !present.contains(name) && !latest.rules.passes(name));
        if let Some(name) = others.first() {
            // Other tables of the input are an error, unless the job names its tables and one is
            // there.
            if present.is_empty() || !matches!(self.tables, TableRequest::Named(_)) {
                check_known(name, changeable)?;
            }
            notices.give(Notice::OtherTables { names: others });
        }

        let mut taken: Vec<_> = present.iter().zip(set.take(&present)?).collect();
        let mut inputs = Vec::new();
        for name in &names {
            let [id_rule, general_id_rule] = self.id_rules_of(name, &names)?;
            let upserts = taken.extract_if(.., |(table, _)| *table == name).next();
            inputs.push(InputTable {
                // A blank source takes the choice of columns, which is checked for each table.
                sources: upserts.map_or_else(|| vec![Source::blank()], |(_, sources)| sources),
                id_rule,
                general_id_rule,
                ..InputTable::empty(name)
            });
        }
        Ok((with_columns(inputs, &choices, &names)?, set))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deleted_ids_go_to_the_only_upserted_table_unless_their_file_names_another() {
        let names = ["lakes".to_owned(), "rivers".to_owned()];
        let table_of = |file: &str| {
            let list = DeletedIds::File(Source::bytes(file, "id\n1\n").into());
            table_of_list(&list, &names, &names, &names[..1]).ok()
        };
        assert_eq!(table_of("deleted.csv").as_deref(), Some("lakes"));
        assert_eq!(table_of("rivers.csv").as_deref(), Some("rivers"));
        assert_eq!(table_of("rivers_deleted.csv"), None);
    }
}
