//! The rule that decides which columns are public, for streams and for datasets.
//!
//! As soon as a table withholds anything, only what it has published, or what the user names, becomes public.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::platform::shell_word;

/// Members that a table has, or that say nothing more. GeoServer adds the last one to each feature.
pub const USUAL_MEMBERS: [&str; 7] = [
    "type",
    "id",
    "geometry",
    "properties",
    "bbox",
    "crs",
    "geometry_name",
];

/// Which columns of a table are public. A dataset stores it in its manifest, and a topic in the file of its writer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ColumnChoice {
    /// The only public columns, if the user has listed them.
    pub kept: Option<Vec<String>>,
    /// The columns that the user has named as private.
    pub dropped: Vec<String>,
    /// Without that list, the columns that the table has published; `None` before its first whole input.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub published: Option<BTreeSet<String>>,
    /// The columns that the settings of this run name for the ids, the versions or the events.
    #[serde(skip)]
    pub required: Vec<String>,
}

/// Returns whether a list has a name in any case. An export can change the case of all names.
pub fn has_name(names: &[String], name: &str) -> bool {
    let name = name.to_lowercase();
    names.iter().any(|listed| listed.to_lowercase() == name)
}

/// Appends the names that a list lacks.
pub fn add_names(list: &mut Vec<String>, names: &[String]) {
    for name in names {
        if !list.contains(name) {
            list.push(name.clone());
        }
    }
}

impl ColumnChoice {
    /// Returns whether it withholds anything.
    pub fn is_limited(&self) -> bool {
        self.kept.is_some() || !self.dropped.is_empty()
    }

    /// Returns whether a column is public.
    pub fn has(&self, name: &str) -> bool {
        let is_in = |names: &[String]| names.iter().any(|column| column == name);
        if is_in(&self.dropped) {
            return false;
        }
        is_in(&self.required)
            || match (&self.kept, &self.published) {
                (Some(kept), _) => is_in(kept),
                (None, Some(published)) => published.contains(name),
                (None, None) => !has_name(&self.dropped, name),
            }
    }

    /// Returns whether a member of a feature is public. A foreign one must be in the list of the kept columns.
    pub fn has_member(&self, name: &str) -> bool {
        USUAL_MEMBERS.contains(&name) || (self.kept.is_some() && self.has(name))
    }

    /// Adds a later choice. Its list replaces the earlier one, and dropped names add up.
    pub fn add(&mut self, later: &Self) {
        if let Some(kept) = &later.kept {
            self.dropped.retain(|name| !kept.contains(name));
            self.kept = Some(kept.clone());
            self.published = None;
        }
        add_names(&mut self.dropped, &later.dropped);
    }

    /// Records that the table has published some columns, unless it has a list or withholds nothing.
    pub fn add_published(&mut self, names: impl IntoIterator<Item = String>) {
        if self.kept.is_none() && !self.dropped.is_empty() {
            self.published.get_or_insert_default().extend(names);
        }
    }

    /// Returns the names that it keeps or drops.
    pub fn names(&self) -> impl Iterator<Item = &String> {
        let kept = self.kept.iter().flatten();
        kept.chain(&self.required).chain(&self.dropped)
    }
}

/// Returns some columns as the value of an option on a command line. `table` is empty for the only table.
pub fn column_option(table: &str, columns: &[String]) -> String {
    let dot = if table.is_empty() { "" } else { "." };
    let names: Vec<_> = columns
        .iter()
        .map(|name| format!("{table}{dot}{name}"))
        .collect();
    shell_word(&names.join(","))
}
