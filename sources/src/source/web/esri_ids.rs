//! Lists the object ids of an ArcGIS layer.
//!
//! A server can truncate that list, and sort it in any order. So a range of ids whose list may be
//! truncated is split in two.

use std::collections::BTreeSet;

use geoclaim_common::{Fault, FaultKind};
use serde::{Deserialize, de::IgnoredAny};

use super::{
    esri_json::EsriInteger,
    esri_query::{AttemptError, LayerQuery},
};

#[derive(Deserialize)]
struct EsriCount {
    count: Option<EsriInteger>,
    /// A server that does not support the query responds with rows.
    features: Option<IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct EsriIds {
    /// Null for no rows.
    object_ids: Option<Vec<EsriInteger>>,
    exceeded_transfer_limit: Option<bool>,
    features: Option<IgnoredAny>,
}

/// The rows that a layer has.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct IdListing {
    pub(super) ids: BTreeSet<i64>,
    /// The number of rows. It exceeds that of the ids if the layer is a one-to-many join.
    pub(super) rows: usize,
}

/// What the service says about a range of ids.
struct ListedRange {
    ids: BTreeSet<i64>,
    /// Length of the list, with its repeated ids.
    length: usize,
    /// `None` if the server cannot count.
    count: Option<usize>,
    exceeds_transfer_limit: bool,
}

impl IdListing {
    pub(super) fn has_repeated_ids(&self) -> bool {
        self.rows > self.ids.len()
    }

    /// Lists all object ids of the layer. Begins with the full range of ids, and halves each range
    /// whose list may be truncated. Fails if the counts and the lists of the service disagree.
    pub(super) async fn fetch(query: &LayerQuery<'_>) -> Result<Self, AttemptError> {
        let mut listing = Self::default();
        let mut ranges = vec![(i64::MIN, i64::MAX)];
        let mut total = None;
        let mut can_count = true;
        // Whether the list has an id once, although several rows share it.
        let mut lists_distinct = false;
        let mut longest_list = 0;

        while let Some((first, last)) = ranges.pop() {
            let range = ListedRange::fetch(query, &query.condition(first, last), can_count).await?;
            can_count = range.count.is_some();
            longest_list = range.length.max(longest_list);
            let count = range.count.unwrap_or(range.length);
            // The first range has all ids, so its count is the total.
            total.get_or_insert(count);
            lists_distinct |= range.length == 1 && count > 1 && !range.exceeds_transfer_limit;

            let is_short_of_count = range.length < count && !lists_distinct;
            // The count can have the same limit as the list. Without a count, only a longer list
            // shows that this one is complete.
            let is_at_limit = Some(range.length) == query.layer.record_limit()
                || (!can_count && range.length == longest_list);
            let may_be_truncated = range.exceeds_transfer_limit || is_short_of_count || is_at_limit;
            let is_in_range = range.ids.iter().all(|id| (first..=last).contains(id));

            if is_in_range
                && may_be_truncated
                && let Some(middle) = range.middle()
            {
                ranges.extend([(middle, last), (first, middle - 1)]);
            } else if is_in_range && !is_short_of_count && range.length <= count {
                listing.ids.extend(range.ids);
                listing.rows += count;
            } else {
                return Err(AttemptError::edited(&format!(
                    "the service counts {count} rows in a range of ids, and lists {} ids that do not fit",
                    range.length
                )));
            }
        }

        if let Some(total) = total
            && total > listing.rows
        {
            return Err(AttemptError::edited(&format!(
                "the service counts {total} rows, but lists {} ids",
                listing.rows
            )));
        }
        Ok(listing)
    }
}

impl ListedRange {
    /// Requests the ids of the rows that meet an SQL `condition`, and their count if `can_count`.
    async fn fetch(
        query: &LayerQuery<'_>,
        condition: &str,
        can_count: bool,
    ) -> Result<Self, Fault> {
        let refusal = |cause: &str| {
            let cause = message!("{cause}; hint: use a file that its portal exports");
            query.service.input.fault(FaultKind::Configuration, cause)
        };
        let filter = ("where", condition);

        let mut count = None;
        if can_count {
            let count_response: EsriCount = query
                .request(&[filter, ("returnCountOnly", "true")])
                .await?;
            count = count_response
                .count
                .and_then(|count| count.0.try_into().ok());
            if count.is_none() && count_response.features.is_none() {
                return Err(refusal("the service answers with neither a count nor rows"));
            }
        }

        let id_list: EsriIds = query.request(&[filter, ("returnIdsOnly", "true")]).await?;
        if id_list.object_ids.is_none() && id_list.features.is_some() && count != Some(0) {
            return Err(refusal(
                "the server is too old to list the ids of its rows, so geoclaim cannot tell whether it has all",
            ));
        }

        let ids = id_list.object_ids.unwrap_or_default();
        Ok(Self {
            length: ids.len(),
            ids: ids.into_iter().map(|id| id.0).collect(),
            count,
            exceeds_transfer_limit: id_list.exceeded_transfer_limit == Some(true),
        })
    }

    /// Returns the id that begins the upper half; `None` if there are fewer than two ids.
    fn middle(&self) -> Option<i64> {
        self.ids.iter().nth((self.ids.len() / 2).max(1)).copied()
    }
}
