//! Completes the memory of a release that an earlier version has written, from the kept releases before it.

use std::collections::{BTreeMap, BTreeSet};

use geoclaim_common::{Fault, FaultKind};

use super::ids::with_id_source;
use crate::{
    Notice,
    release::{InputRules, Release, ReleaseFiles, add_names, token_of},
};

/// The columns that each table has published, by the digest of its name.
type PublishedColumns = BTreeMap<String, Vec<String>>;

/// Adds to the rules of `latest` what an older release withholds, unless a later release has published it.
/// Returns warnings for the names that were withheld once, and that `latest` publishes.
pub(crate) async fn recall_withheld(
    files: &ReleaseFiles,
    latest: &mut Release,
) -> Result<Vec<Notice>, Fault> {
    // Such a release has the rules of all before it already.
    if latest.rules.is_cumulative {
        return Ok(Vec::new());
    }
    let history = match files.history(latest.clone(), 0).await {
        // A push must be able to mend a damaged store.
        Err(fault) if fault.kind == FaultKind::Corrupt => Vec::new(),
        history => history?,
    };

    let mut published = PublishedColumns::new();
    let mut reported = BTreeSet::new();
    let mut warnings = Vec::new();
    // The history begins with the latest release.
    for (later, older) in history.iter().zip(history.iter().skip(1)) {
        for table in &later.tables {
            add_names(
                published.entry(token_of(&table.name)).or_default(),
                &table.column_names(),
            );
        }

        let mut names = older.withheld_in(&history[0]);
        names.retain(|name| reported.insert(name.clone()));
        if !names.is_empty() {
            warnings.push(Notice::NoLongerWithheld {
                release: older.number,
                names,
            });
        }
        inherit_rules(latest, older, &published);
        if older.rules.is_cumulative {
            break;
        }
    }
    Ok(warnings)
}

/// Adds to the rules of `latest` the tables and columns that `older` withholds, unless they were
/// `published` since. Also takes over its source of ids, its text columns and its geometry columns
/// where `latest` has none.
fn inherit_rules(latest: &mut Release, older: &Release, published: &PublishedColumns) {
    let mut passed = older.rules.passed.clone();
    passed.retain(|token| !published.contains_key(token));
    add_names(&mut latest.rules.passed, &passed);

    let present = older
        .tables
        .iter()
        .map(|table| (token_of(&table.name), with_id_source(table)));
    for (token, old) in present.chain(older.rules.gone.clone()) {
        let columns = published.get(&token).map_or(&[][..], Vec::as_slice);
        let rules = match latest
            .tables
            .iter_mut()
            .find(|table| token_of(&table.name) == token)
        {
            Some(table) => {
                // What the manifest itself shows about its ids is newer.
                if table.rules.id == old.id
                    && older.rules.is_cumulative
                    && table.id_source().is_none()
                    && !table.has_positional_ids()
                {
                    table.rules.id_source.clone_from(&old.id_source);
                }
                &mut table.rules
            }
            None => latest
                .rules
                .gone
                .entry(token)
                .or_insert_with(|| InputRules {
                    is_replaced: true,
                    ..old.clone()
                }),
        };

        let mut dropped = old.columns.dropped;
        dropped.retain(|name| !columns.contains(name) && !rules.withholds(name));
        add_names(&mut rules.columns.dropped, &dropped);
        add_names(&mut rules.text_columns, &old.text_columns);
        if old.names_geometry && !rules.names_geometry {
            rules.names_geometry = true;
            rules.geometry_columns = old.geometry_columns;
        }
    }
}
