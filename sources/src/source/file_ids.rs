//! Decides whether the ids in a file of upserts or deletions are those of their table.

use geoclaim_common::{Fault, FaultKind, Message, Setting};

use super::IdColumns;
use crate::{identity::IdRule, table::SourceKey};

/// What has the ids in a file of changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IdPlace {
    /// The items of a list without a header.
    #[default]
    Items,
    /// Its only column.
    OnlyColumn,
    /// Some of its columns.
    Columns,
    /// The key of a layer, which most programs number anew.
    RowKey,
    /// The members `id` of GeoJSON, and whether they are texts.
    Members(bool),
}

/// Where a file of changes has its ids, and how they begin.
#[derive(Debug, Default)]
pub struct FileIds {
    /// Name of the file.
    pub file: String,
    /// What has the ids.
    pub place: IdPlace,
    /// The name of that, or several names with commas.
    pub name: String,
    /// The id of the first row.
    pub first: Option<String>,
    /// The last id, as long as the ids count the rows from 0 or 1.
    pub count: Option<u64>,
}

impl FileIds {
    /// Adds the id of the next row.
    pub fn add(&mut self, id: &str) {
        if self.first.is_none() {
            self.first = Some(id.to_owned());
            self.count = id.parse().ok().filter(|first| *first <= 1);
        } else if let Some(last) = self.count {
            self.count = id.parse().ok().filter(|next| *next == last + 1);
        }
    }

    /// Returns whether the ids come from this key, or from a column in which geoclaim exports ids.
    fn is_named_like(&self, key: &str) -> bool {
        let names = [key, "feature_id", "_feature_id"];
        names
            .iter()
            .any(|name| self.name.eq_ignore_ascii_case(name))
    }

    /// Checks a list of deletions against the columns that the job names for it.
    ///
    /// # Errors
    /// Returns an error if it has several columns, but not these.
    pub fn check_named(&self, columns: &[String]) -> Result<(), Fault> {
        let named = columns.join(",");
        if matches!(self.place, IdPlace::Columns | IdPlace::RowKey) && !self.is_named_like(&named) {
            let detail = message!(
                "cannot read the deleted ids in {}: it has no column {named:?}; hint: name the column that has the ids",
                self.file
            );
            return Err(Fault::malformed(detail).about(Setting::IdColumns));
        }
        Ok(())
    }

    /// Checks that the ids of the file are those of the table. `job_rule` is the id rule that the job
    /// names.
    ///
    /// # Errors
    /// Returns an error if they can be the file's own row numbers, or are not named like the key.
    pub fn check(&self, table: &IdColumns, job_rule: Option<&IdRule>) -> Result<(), Fault> {
        let name = &self.name;
        let is_member = matches!(self.place, IdPlace::Members(_));
        let is_confirmed = job_rule.is_some_and(|rule| {
            name.eq_ignore_ascii_case(&rule.columns().join(","))
                || (is_member && *rule == IdRule::Member)
        });
        if is_confirmed {
            return Ok(());
        }

        let key = match &table.key[..] {
            [] => "id".to_owned(),
            names => names.join(","),
        };
        let is_key = self.is_named_like(&key);
        let noun = match self.place {
            IdPlace::Items => return Ok(()),
            IdPlace::OnlyColumn | IdPlace::Columns => "column",
            IdPlace::RowKey => "key",
            IdPlace::Members(_) => "member",
        };

        let mut alternative = String::new();
        // `count` is set only if the ids are consecutive from 0 or 1.
        let doubt = if let Some(first) = &self.first
            && self.count.is_some()
            && (!is_key || self.can_be_row_numbers(table))
        {
            alternative =
                format!("keep the key {key:?}, as ogr2ogr -preserve_fid does for a layer, or ");
            format!("and count from {first}, as if the rows were numbered anew")
        } else if is_key {
            return Ok(());
        } else {
            format!("which is not named like the key {key:?}")
        };
        let detail = message!(
            "cannot push the changes: the ids of {} come from its {noun} \"{name:.80}\", {doubt}; nothing was sent; hint: {}",
            self.file,
            self.advice(noun, &alternative)
        );
        Err(Fault::new(FaultKind::Rejected, detail))
    }

    /// Returns whether the program that wrote the file can have generated the ids, although they
    /// are named like the key of the table.
    fn can_be_row_numbers(&self, table: &IdColumns) -> bool {
        let name = &self.name;
        let is_automatic = SourceKey::is_surrogate(name) && !name.eq_ignore_ascii_case("id");
        let is_from_0 = self.first.as_deref() == Some("0");
        match self.place {
            IdPlace::Items => false,
            // GDAL gives a Shapefile without attributes a column FID that counts from 0.
            IdPlace::OnlyColumn | IdPlace::Columns => is_automatic && is_from_0 && !table.has(name),
            IdPlace::RowKey => !table.has(name) || is_automatic,
            // geopandas writes the index of a frame as "0", "1" and so on.
            IdPlace::Members(are_texts) => are_texts && is_from_0,
        }
    }

    /// Returns how to confirm the ids, or to name others. `noun` says what has them.
    fn advice(&self, noun: &str, alternative: &str) -> Message {
        let name = &self.name;
        let advice = Setting::IdColumns.after(message!(
            "if these are the ids of the table, name the {noun} \"{name:.80}\"; otherwise {alternative}name a column that has them"
        ));
        if matches!(self.place, IdPlace::Members(_)) {
            Setting::MemberIds.after(advice)
        } else {
            advice
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_consecutive_numbers_from_0_or_1_count_the_rows() {
        let counts = |ids: &str| {
            let mut origin = FileIds::default();
            ids.split_whitespace().for_each(|id| origin.add(id));
            origin.count.is_some()
        };
        assert_eq!(["0", "1", "0 1 2", "1 2"].map(counts), [true; 4]);
        assert_eq!(["", "2 3", "1 3 4", "1 1", "a 1"].map(counts), [false; 5]);
    }

    #[test]
    fn an_exported_fid_counts_as_row_numbers_only_from_0() {
        let table = IdColumns {
            key: vec!["fid".to_owned()],
            kinds: Vec::new(),
            all: Vec::new(),
            spelling: crate::source::IdSpelling::Integer,
        };
        let from = |first: &str| FileIds {
            place: IdPlace::Columns,
            name: "FID".to_owned(),
            first: Some(first.to_owned()),
            ..FileIds::default()
        };
        assert!(from("0").can_be_row_numbers(&table));
        assert!(!from("1").can_be_row_numbers(&table));
    }
}
