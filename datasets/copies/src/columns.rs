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

/// Columns of a table: as they are, as the last pull left them, and as they must become.
#[derive(Debug)]
pub(crate) struct TableColumns {
    pub(crate) dialect: Dialect,
    /// The columns that the table has now.
    pub(crate) present: ColumnList,
    /// The columns that the last pull gave it. All others are the user's.
    pub(crate) earlier: ColumnList,
    /// The columns that it must have after the change.
    pub(crate) wanted: ColumnList,
}

/// New name of a column. The database applies it to the indexes, views and foreign keys of the user.
#[derive(Debug)]
pub(crate) struct Renaming {
    pub(crate) from: String,
    pub(crate) to: String,
    /// Column that takes over the role of this one, which is then dropped.
    #[cfg_attr(not(feature = "gpkg"), allow(dead_code))]
    pub(crate) heir: Option<String>,
}

impl TableColumns {
    pub(crate) fn has(&self, name: &str) -> bool {
        self.dialect.has(&self.present, name)
    }

    /// Returns the names of the columns that the user has added.
    pub(crate) fn own_names(&self) -> Vec<String> {
        self.present
            .iter()
            .map(|(name, _)| name.clone())
            .filter(|name| !self.dialect.has(&self.earlier, name))
            .collect()
    }

    /// Returns the pulled columns that are missing, have another type, or are obsolete. The user's
    /// own columns are ignored.
    pub(crate) fn differing_columns(&self) -> Vec<ColumnDifference> {
        let obsolete = self.present.iter().filter(|(name, _)| {
            type_in(&self.wanted, name).is_none() && self.dialect.has(&self.earlier, name)
        });

        let mut differing_columns = Vec::new();
        for (name, _) in self.wanted.iter().chain(obsolete) {
            let actual_type = type_in(&self.present, name);
            let expected_type = type_in(&self.wanted, name);
            if actual_type != expected_type {
                differing_columns.push((name.clone(), actual_type, expected_type));
            }
        }
        differing_columns
    }

    /// Fails if the new schema needs the name of a column that the user has added.
    pub(crate) fn check_own_names(&self, layer: &str) -> Result<(), Fault> {
        let own_names = self.own_names();
        match own_names
            .iter()
            .find(|name| self.dialect.has(&self.wanted, name))
        {
            Some(name) => {
                let detail = message!(
                    "cannot change the columns of the layer {layer:?}: it now needs the name of the column {name:?}, which was added by hand; hint: rename or drop that column, and pull again"
                );
                Err(Fault::new(FaultKind::Rejected, detail))
            }
            None => Ok(()),
        }
    }

    /// Plans how to rename the geometry, key and id columns from their names in `old` to those in
    /// `new`. A column whose name or role another one takes over gets a temporary name until it is
    /// dropped.
    pub(crate) fn renamings(&self, old: &TableLayout, new: &TableLayout) -> Vec<Renaming> {
        let old_id = &old.id_column().name;
        let new_id = &new.id_column().name;

        // The old and the new name of the column for each of these roles.
        let mut roles = Vec::new();
        if old.has_geometry && new.has_geometry {
            roles.push((&old.geometry, &new.geometry));
        }
        roles.push((&old.key_name, &new.key_name));
        if *old_id != old.key_name {
            roles.push((old_id, new_id));
        }
        roles.retain(|(from, to)| {
            // Nothing is renamed if the column remains an attribute, or has the ids before and
            // after.
            let stays = old.is_source_column(from) && new.is_source_column(from);
            let keeps_ids = *from == old_id && *from == new_id;
            from != to && self.has(from) && !stays && !keeps_ids
        });

        let mut plan = RenamingPlan {
            columns: self.present.clone(),
            steps: Vec::new(),
        };
        for (first_name, to) in roles {
            let from = renamed(&plan.steps, first_name).to_owned();
            // SQLite ignores case, so the column itself can have the name already.
            plan.columns.retain(|(name, _)| *name != from);
            let is_taken = self.dialect.has(&plan.columns, to);
            // If the column that has the new name can hold the ids, it stays, and `from` is
            // dropped.
            let had_ids =
                to == old_id || *to == old.key_name || plan.steps.iter().any(|step| step.to == *to);
            let is_heir = is_taken && to == new_id && (had_ids || new.is_source_column(to));

            if is_heir {
                plan.retire(&from, Some(to));
                continue;
            }
            if is_taken {
                plan.retire(to, None);
            }
            plan.rename(&from, to.clone(), None);
        }
        plan.steps
    }
}

/// Renamings, and the columns that a table has after them.
struct RenamingPlan {
    columns: ColumnList,
    steps: Vec<Renaming>,
}

impl RenamingPlan {
    fn rename(&mut self, from: &str, to: String, heir: Option<&str>) {
        self.columns.retain(|(name, _)| name != from);
        self.columns.push((to.clone(), String::new()));
        self.steps.push(Renaming {
            from: from.to_owned(),
            to,
            heir: heir.map(str::to_owned),
        });
    }

    /// Frees the name of a column that is about to be dropped.
    fn retire(&mut self, name: &str, heir: Option<&str>) {
        let prefix = &name[..name.floor_char_boundary(RETIRED_BYTES)];
        let retired = format!("{prefix} (replaced {})", self.steps.len() + 1);
        self.rename(name, retired, heir);
    }
}

/// Returns the type of the column that has exactly this name.
pub(crate) fn type_in(columns: &ColumnList, name: &str) -> Option<String> {
    let (_, declared) = columns.iter().find(|(other, _)| other == name)?;
    Some(declared.clone())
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
pub(crate) fn blocked_change_fault(layer: &str, object: &str) -> Fault {
    let detail = message!(
        "cannot change the columns of the layer {layer:?}: the {object} does not work with the new ones; hint: drop or change it, and pull again"
    );
    Fault::new(FaultKind::Rejected, detail)
}
