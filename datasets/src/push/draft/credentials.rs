//! Keeps credentials out of the descriptions that a release takes from a kept one, and tells of those of a source.

use geoclaim_common::Fault;
use geoclaim_shard::plumbing::{NoticeList, Worker};
use geoclaim_table::description::About;

use super::{
    metadata::SourceDescription,
    table::{ExaminedTable, Predecessor},
};
use crate::{Notice, release::DatasetRules};

fn warn_of_removal(examined: &ExaminedTable, notices: &NoticeList) {
    notices.give(Notice::DescriptionLeftOut {
        table: examined.table.name.clone(),
        cause: "a part of an address or a connection in a style or in metadata can be a credential"
            .to_owned(),
    });
}

/// Warns of each source whose description had credentials, once for each change of that
/// description.
pub(super) fn warn_of_sources(
    tables: &[ExaminedTable],
    sources: Vec<SourceDescription>,
    before: &Predecessor,
    notices: &NoticeList,
) {
    for (examined, mut source) in tables.iter().zip(sources) {
        let earlier = before.table(&examined.table.name);
        let is_new =
            earlier.is_none_or(|earlier| earlier.description != examined.table.description);
        if is_new && source.description.remove_credentials() {
            warn_of_removal(examined, notices);
        }
    }
}

/// Removes the credentials of each description that a table takes from the store, where an earlier version can have
/// left some. The texts that the publisher has given stay.
pub(super) fn remove_stored(
    tables: &mut [ExaminedTable],
    about: &mut About,
    rules: &DatasetRules,
    before: &Predecessor,
    notices: &NoticeList,
    worker: &Worker,
) -> Result<(), Fault> {
    if !rules.describes {
        return Ok(());
    }
    // With several tables, only the licence and the attribution apply to each of them.
    let user_texts = if tables.len() == 1 {
        rules.given.clone()
    } else {
        rules.given.rights()
    };

    // A table without a new description keeps the one in the store.
    for examined in tables
        .iter_mut()
        .filter(|examined| examined.description.is_none())
    {
        let stored = worker.wait(before.files.description(&examined.table))?;
        let mut description = stored.clone();
        if description.remove_credentials() {
            // The removal can also have changed the publisher's own texts, so these are put back.
            description.overrule(&user_texts);
        }
        if description != stored {
            examined.description = examined.table.describe(&description)?;
            *about = rules.given.or(&about.without_credentials());
            warn_of_removal(examined, notices);
        }
    }
    Ok(())
}
