//! The environment variables that a command needs, where they differ from those of the process.
//!
//! Other libraries read their settings only from the environment. Changing it while another thread
//! reads it is undefined behaviour, so this library only computes the changes.

use std::{collections::BTreeMap, env, ffi::OsString, path::PathBuf};

/// New values of variables; `None` removes one.
#[derive(Debug, Default)]
pub(crate) struct VariableChanges(BTreeMap<String, Option<String>>);

impl VariableChanges {
    /// Returns the value that a variable has after the changes.
    pub(super) fn value(&self, name: &str) -> Option<OsString> {
        match self.0.get(name) {
            Some(changed) => changed.as_ref().map(OsString::from),
            None => env::var_os(name),
        }
    }

    /// Returns the home directory after the changes.
    pub(super) fn home_folder(&self) -> Option<PathBuf> {
        geoclaim_common::platform::home_folder().or_else(|| self.value("HOME").map(PathBuf::from))
    }

    pub(super) fn set(&mut self, name: &str, value: Option<String>) {
        if env::var_os(name) == value.as_ref().map(OsString::from) {
            self.0.remove(name);
        } else {
            self.0.insert(name.to_owned(), value);
        }
    }

    /// Returns the name and the new value of each variable.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, Option<&str>)> {
        self.0
            .iter()
            .map(|(name, value)| (&**name, value.as_deref()))
    }
}
