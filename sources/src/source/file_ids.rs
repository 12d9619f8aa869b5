//! Decides whether the ids in a file of upserts or deletions are those of their table.

use geoclaim_common::{Fault, FaultKind, Setting};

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
    /// Some values of the first row, with the names of their columns.
    pub values: Vec<String>,
    /// The id of that row.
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
    fn stands_for(&self, key: &str) -> bool {
        let names = [key, "feature_id", "_feature_id"];
        names.iter().any(|it| self.name.eq_ignore_ascii_case(it))
    }

    /// Checks a list of deletions against the columns that the job names for it.
    ///
    /// # Errors
    /// Returns an error if it has several columns, but not these.
    pub fn check_named(&self, columns: &[String]) -> Result<(), Fault> {
        let named = columns.join(",");
        if matches!(self.place, IdPlace::Columns | IdPlace::RowKey) && !self.stands_for(&named) {
            let detail = format!(
                "cannot read the deleted ids in {}: it has no column {named:?}; hint: name the column that has the ids",
                self.file
            );
            return Err(Fault::malformed(detail).about(Setting::IdColumns));
        }
        Ok(())
    }

    /// Returns a warning if the ids are a guess. `given` is the rule that the job names.
    ///
    /// # Errors
    /// Returns an error if they can be the file's own row numbers.
    pub fn check(
        &self,
        table: &IdColumns,
        given: Option<&IdRule>,
    ) -> Result<Option<String>, Fault> {
        let Self { name, values, .. } = self;
        let is = |other: &str| name.eq_ignore_ascii_case(other);
        let is_member = matches!(self.place, IdPlace::Members(_));
        if given
            .is_some_and(|it| is(&it.columns().join(",")) || (is_member && *it == IdRule::Member))
        {
            return Ok(None);
        }
        let key = match &table.key[..] {
            [] => "id".to_owned(),
            names => names.join(","),
        };
        let is_key = self.stands_for(&key);
        let is_automatic = SourceKey::is_surrogate(name) && !is("id");
        let is_from_0 = self.first.as_deref() == Some("0");
        // GDAL gives a Shapefile without attributes a column FID that counts from 0.
        let is_own_column = !is_key || (is_automatic && is_from_0 && !table.has(name));
        let (noun, can_be_own) = match self.place {
            IdPlace::Items => return Ok(None),
            IdPlace::OnlyColumn => ("column", is_own_column && is_automatic),
            IdPlace::Columns => ("column", is_own_column),
            IdPlace::RowKey => ("key", !table.has(name) || is_automatic),
            // geopandas writes the index of a frame as "0", "1" and so on.
            IdPlace::Members(are_texts) => ("member", !is_key || (are_texts && is_from_0)),
        };
        let origin = format!(
            "the ids of {} come from its {noun} \"{name:.80}\"",
            self.file
        );
        let advice = |alternative: &str| {
            let advice = Setting::IdColumns.after(format!(
                "if these are the ids of the table, name the {noun} \"{name:.80}\"; otherwise {alternative}name a column that has them"
            ));
            if is_member {
                Setting::MemberIds.after(advice)
            } else {
                advice
            }
        };
        let example = match &self.first {
            Some(first) if can_be_own && self.count.is_some() => {
                let detail = format!(
                    "cannot push the changes: {origin}, and count from {first}, as if the rows were numbered anew; nothing was sent; hint: {}",
                    advice(&format!(
                        "keep the key {key:?}, as ogr2ogr -preserve_fid does for a layer, or "
                    ))
                );
                return Err(Fault::new(FaultKind::Rejected, detail));
            }
            _ if is_key => return Ok(None),
            Some(first) if values.is_empty() => format!("its first row is the feature {first:?}"),
            Some(first) => format!("its row ({}) is the feature {first:?}", values.join(", ")),
            None => "it has no rows".to_owned(),
        };
        Ok(Some(format!(
            "{origin}, which is not named like the key {key:?}, and {example}; {}",
            advice("")
        )))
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
}
