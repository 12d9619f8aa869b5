//! How the columns of an existing table become those of another shape, and which of them are the user's.

use geoclaim_common::{Fault, FaultKind};

use super::{
    change::ColumnDifference,
    layout::{Dialect, TableLayout},
};

/// Names and types of columns.
pub(crate) type ColumnList = Vec<(String, String)>;

/// Most bytes of a name that are kept in the name of a column that is about to go.
const RETIRED_BYTES: usize = 40;

/// Columns of a table, now and by two shapes.
#[derive(Debug)]
pub(crate) struct TableColumns {
    pub(crate) dialect: Dialect,
    /// Those that the table has.
    pub(crate) present: ColumnList,
    /// Those that its last writer gave it.
    pub(crate) earlier: ColumnList,
    /// Those that it needs.
    pub(crate) wanted: ColumnList,
}

/// New name of a column. The database applies it to the indexes, views and foreign keys of the user.
#[derive(Debug)]
pub(crate) struct Renaming {
    pub(crate) from: String,
    pub(crate) to: String,
    /// Column that takes over its job. It is then dropped.
    #[cfg_attr(not(feature = "gpkg"), allow(dead_code))]
    pub(crate) heir: Option<String>,
}

impl TableColumns {
    pub(crate) fn has(&self, name: &str) -> bool {
        self.dialect.has(&self.present, name)
    }

    /// Returns the names of the columns that the user has added.
    pub(crate) fn own(&self) -> Vec<String> {
        let names = self.present.iter().map(|it| it.0.clone());
        names
            .filter(|name| !self.dialect.has(&self.earlier, name))
            .collect()
    }

    /// Returns the columns that are missing, have another type, or must go. Those of the user are no flaw.
    pub(crate) fn flaws(&self) -> Vec<ColumnDifference> {
        let type_in = |columns: &ColumnList, name: &str| {
            let found = columns.iter().find(|it| it.0 == name);
            found.map(|it| it.1.clone())
        };
        let going = self.present.iter().filter(|(name, _)| {
            type_in(&self.wanted, name).is_none() && self.dialect.has(&self.earlier, name)
        });
        let mut flaws = Vec::new();
        for (name, _) in self.wanted.iter().chain(going) {
            let has = type_in(&self.present, name);
            let needs = type_in(&self.wanted, name);
            if has != needs {
                flaws.push((name.clone(), has, needs));
            }
        }
        flaws
    }

    /// Refuses to overwrite a column of the user.
    pub(crate) fn spare_own(&self, layer: &str) -> Result<(), Fault> {
        let own = self.own();
        match own.iter().find(|it| self.dialect.has(&self.wanted, it)) {
            Some(name) => {
                let detail = format!(
                    "cannot change the columns of the layer {layer:?}: it now needs the name of the column {name:?}, which was added by hand; hint: rename or drop that column, and pull again"
                );
                Err(Fault::new(FaultKind::Rejected, detail))
            }
            None => Ok(()),
        }
    }

    /// Returns the steps that give the key, the ids and the geometry their new names.
    pub(crate) fn renamings(&self, old: &TableLayout, new: &TableLayout) -> Vec<Renaming> {
        let old_id = &old.id_column().name;
        let new_id = &new.id_column().name;
        let geometry =
            (old.has_geometry && new.has_geometry).then_some((&old.geometry, &new.geometry));
        let mut jobs = Vec::from_iter(geometry);
        jobs.push((&old.key.0, &new.key.0));
        if *old_id != old.key.0 {
            jobs.push((old_id, new_id));
        }
        jobs.retain(|(from, to)| {
            let stays = old.is_of_source(from) && new.is_of_source(from);
            let keeps_ids = *from == old_id && *from == new_id;
            from != to && self.has(from) && !stays && !keeps_ids
        });
        let mut names = self.present.clone();
        let mut steps = Vec::<Renaming>::new();
        for (first_name, to) in jobs {
            let from = renamed(&steps, first_name).to_owned();
            // SQLite ignores case, so the column itself can have the name already.
            names.retain(|it| it.0 != from);
            let is_taken = self.dialect.has(&names, to);
            let had_ids = to == old_id || *to == old.key.0 || steps.iter().any(|it| it.to == *to);
            let is_heir = is_taken && to == new_id && (had_ids || new.is_of_source(to));
            let mut rename = |from: &str, to: Option<&str>, heir: Option<&str>| {
                let start = &from[..from.floor_char_boundary(RETIRED_BYTES)];
                let retired = || format!("{start} (replaced {})", steps.len() + 1);
                let to = to.map_or_else(retired, str::to_owned);
                names.retain(|it| it.0 != from);
                names.push((to.clone(), String::new()));
                steps.push(Renaming {
                    from: from.to_owned(),
                    to,
                    heir: heir.map(str::to_owned),
                });
            };
            if is_heir {
                rename(&from, None, Some(to));
                continue;
            }
            if is_taken {
                rename(to, None, None);
            }
            rename(&from, Some(to), None);
        }
        steps
    }
}

/// Returns the name that a column has after these steps.
pub(crate) fn renamed<'a>(steps: &'a [Renaming], mut name: &'a str) -> &'a str {
    for step in steps {
        if step.from == name {
            name = &step.to;
        }
    }
    name
}

/// Returns the error for something of the user that a change of the columns would break.
pub(crate) fn blocked(layer: &str, object: &str) -> Fault {
    let detail = format!(
        "cannot change the columns of the layer {layer:?}: the {object} does not work with the new ones; hint: drop or change it, and pull again"
    );
    Fault::new(FaultKind::Rejected, detail)
}
