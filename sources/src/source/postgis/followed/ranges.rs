//! Lets the server find the rows whose marks have changed.
//!
//! The rows are divided into *ranges*: by their pages, or else by a hash of their keys. The server digests the marks
//! of each range, and lists the ranges whose digests differ in the same snapshot. That needs no horizon of
//! transactions, so late commits, savepoints and freezing are no special cases.

use std::{collections::HashMap, pin::pin, sync::Arc, time::Duration};

use futures_util::{TryStreamExt as _, future::try_join};
use geoclaim_common::{Fault, postgres::fault_of};
use tokio_postgres::{Client, types::Type};

use super::{super::WITHOUT_POLICIES, described::DescribedTable, shape::PageLayout};
use crate::table::quoted;

/// An edit lists two ranges, and each range costs a scan a few microseconds.
const PAGES_PER_RANGE: i64 = 16;

/// Number of the ranges of a partition whose pages cannot be selected.
const HASH_RANGES: i64 = 1024;

/// `age` is the only way from a transaction id to a number that needs no text. The difference of two ages does not
/// depend on the current transaction.
pub(super) const DIGEST: &str =
    "sum(hashint8((age(xmin)::int8 - (SELECT age('3'::xid))) & 4294967295))";

/// The rows of one range.
struct MarkedRows {
    /// `None` after the rows may have moved.
    digest: Option<i64>,
    /// A line for each row, with its mark, a tab and its key.
    lines: Arc<str>,
}

/// Returns the mark and the key in each of the lines of a range.
fn rows_of(lines: &str) -> impl Iterator<Item = (&str, &str)> {
    lines.split('\n').filter_map(|line| line.split_once('\t'))
}

/// Keys of the rows that differ between two listings.
#[derive(Default)]
pub(super) struct RowChanges {
    /// Those that are new or have another mark.
    pub(super) changed: Vec<Box<str>>,
    /// Those that no range has any more.
    pub(super) gone: Vec<Box<str>>,
}

/// The marks and keys of all rows of a table, as one snapshot had them.
#[derive(Default)]
pub(super) struct RowRanges {
    /// The upper bits of an id are the partition, and the lower 28 the number of the range.
    ranges: HashMap<i64, MarkedRows>,
    /// The ranges that a failed listing has received. The next one takes those that are still current.
    received: HashMap<i64, MarkedRows>,
    /// Digest of the digests of all `ranges`.
    total: Option<i64>,
    files: i64,
    row_count: u64,
}

impl RowRanges {
    pub(super) fn row_count(&self) -> u64 {
        self.row_count
    }

    /// Returns the value that [`DIGEST`] had for the whole table.
    pub(super) fn whole_digest(&self) -> Option<i64> {
        self.ranges.values().map(|range| range.digest).sum()
    }

    /// Returns the lines of all ranges, for [`keys_of`].
    pub(super) fn lines(&self) -> Vec<Arc<str>> {
        let ranges = self.ranges.values();
        ranges.map(|range| Arc::clone(&range.lines)).collect()
    }

    /// Brings the ranges up to the snapshot of the transaction. Also returns the time that the server has taken to
    /// scan the table.
    pub(super) async fn update(
        &mut self,
        client: &Client,
        table: &DescribedTable,
        layout: PageLayout,
    ) -> Result<(RowChanges, Duration), Fault> {
        if std::mem::replace(&mut self.files, layout.files) != layout.files {
            self.total = None;
            self.received.clear();
            for range in self.ranges.values_mut() {
                range.digest = None;
            }
        }

        let digests = select(table, layout, None, DIGEST);
        // If nothing differs, the answer is small for a table of any size.
        let scan = format!(
            "SELECT total, date_part('epoch', clock_timestamp() - statement_timestamp()) AS seconds,
                CASE WHEN total IS DISTINCT FROM $1 THEN ids END AS ids, CASE WHEN total IS DISTINCT FROM $1 THEN digests END AS digests
              FROM (SELECT array_agg(id ORDER BY id) ids, array_agg(value ORDER BY id) digests FROM ({digests}) ranges) scan,
                hashtextextended(concat(ids, digests), 0) total"
        );
        // A role can lose BYPASSRLS at any moment, and hidden rows would count as gone.
        let ((), row) = try_join(
            client.batch_execute(WITHOUT_POLICIES),
            client.query_typed_one(&scan, &[(&self.total, Type::INT8)]),
        )
        .await
        .map_err(fault_of)?;
        let total = Some(row.get(0));
        let scan_time = Duration::try_from_secs_f64(row.get(1)).unwrap_or_default();
        if total == self.total {
            return Ok((RowChanges::default(), scan_time));
        }

        let [ids, digests] =
            [2, 3].map(|index| row.get::<_, Option<Vec<i64>>>(index).unwrap_or_default());
        let digests: HashMap<_, _> = ids.into_iter().zip(digests).collect();
        self.receive(client, table, layout, &digests).await?;
        self.total = total;
        // Without ranges of pages, the listing has scanned the table again.
        let scans = if layout.has_page_ranges { 1 } else { 2 };
        Ok((self.replace(&digests), scan_time * scans))
    }

    /// Lists the ranges that neither `ranges` nor `received` has with these digests.
    async fn receive(
        &mut self,
        client: &Client,
        table: &DescribedTable,
        layout: PageLayout,
        digests: &HashMap<i64, i64>,
    ) -> Result<(), Fault> {
        let is_current = |ranges: &HashMap<i64, MarkedRows>, id: &i64| {
            ranges.get(id).and_then(|range| range.digest) == digests.get(id).copied()
        };
        self.received.retain(|id, range| {
            range.digest == digests.get(id).copied() && !is_current(&self.ranges, id)
        });
        let ids: Vec<_> = digests
            .keys()
            .filter(|id| !is_current(&self.ranges, id) && !self.received.contains_key(id))
            .collect();

        // One transaction can have written a row of two partitions that are swapped later.
        let mark = if layout.is_partitioned {
            "xmin, '/', tableoid"
        } else {
            "xmin"
        };
        let lines = format!(
            "string_agg(concat({mark}, chr(9), {}), chr(10))",
            table.key.sql()
        );
        let numbers = "unnest(ARRAY(SELECT DISTINCT unnest($1) & 268435455))";
        let listing = format!(
            "SELECT * FROM ({} OFFSET 0) ranges WHERE id IN (SELECT unnest($1))",
            select(table, layout, Some(numbers), &lines)
        );
        let rows = client
            .query_typed_raw(&listing, [(ids, Type::INT8_ARRAY)])
            .await;
        let mut rows = pin!(rows.map_err(fault_of)?);
        while let Some(row) = rows.try_next().await.map_err(fault_of)? {
            let id = row.get(0);
            let range = MarkedRows {
                digest: digests.get(&id).copied(),
                lines: row.get::<_, &str>(1).into(),
            };
            self.received.insert(id, range);
        }
        Ok(())
    }

    /// Replaces the ranges that lack these digests by the received ones. A row that has moved is in both sets.
    fn replace(&mut self, digests: &HashMap<i64, i64>) -> RowChanges {
        let outdated: Vec<_> = self
            .ranges
            .extract_if(|id, range| {
                digests
                    .get(id)
                    .is_none_or(|digest| range.digest != Some(*digest))
            })
            .collect();
        let mut marks: HashMap<_, _> = outdated
            .iter()
            .flat_map(|(_, range)| rows_of(&range.lines))
            .map(|(mark, key)| (key, mark))
            .collect();
        self.row_count -= marks.len() as u64;

        // In the order of the pages, in which the rows are the quickest to read.
        let mut received: Vec<_> = self.received.drain().collect();
        received.sort_unstable_by_key(|(id, _)| *id);
        let mut changed = Vec::new();
        for (id, range) in received {
            for (mark, key) in rows_of(&range.lines) {
                self.row_count += 1;
                if marks.remove(key) != Some(mark) {
                    changed.push(key.into());
                }
            }
            self.ranges.insert(id, range);
        }

        let gone = marks.into_keys().map(Box::from).collect();
        RowChanges { changed, gone }
    }
}

/// Returns a query with the `id` and the `value` of each range that has rows. `aggregate` computes the value. `numbers`
/// is a function that returns the numbers of the wanted ranges, unless all are.
fn select(
    table: &DescribedTable,
    layout: PageLayout,
    numbers: Option<&str>,
    aggregate: &str,
) -> String {
    let name = &table.table.address.quoted_name;
    if !layout.has_page_ranges {
        let columns: Vec<_> = table.key.names.iter().map(|name| quoted(name)).collect();
        let number = format!(
            "(hashtext(concat({})) & {})",
            columns.join(", "),
            HASH_RANGES - 1
        );
        let condition = numbers.map_or_else(String::new, |numbers| {
            format!("WHERE {number} IN (SELECT {numbers})")
        });
        return format!(
            "SELECT tableoid::int8 << 28 | {number} AS id, {aggregate} AS value FROM {name} {condition} GROUP BY 1"
        );
    }

    let all_numbers = format!("generate_series(0, {})", layout.pages / PAGES_PER_RANGE);
    let numbers = numbers.unwrap_or(&all_numbers);
    // Grouping makes a scan slower, and only partitions need it.
    let (partition, groups) = if layout.is_partitioned {
        ("tableoid", "GROUP BY tableoid")
    } else {
        ("0", "HAVING count(*) > 0")
    };
    let first_page = format!("geoclaim_range.number * {PAGES_PER_RANGE}");
    format!(
        "SELECT partition::int8 << 28 | number AS id, value FROM {numbers} geoclaim_range (number),
          LATERAL (SELECT {partition} AS partition, {aggregate} AS value FROM {name}
            WHERE ctid >= format('(%s,0)', {first_page})::tid AND ctid < format('(%s,0)', {first_page} + {PAGES_PER_RANGE})::tid
            {groups}) range"
    )
}

/// Returns the keys in the lines of a range.
pub(super) fn keys_of(lines: &str) -> impl Iterator<Item = &str> {
    rows_of(lines).map(|(_, key)| key)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Gives the ranges a listing, in which each range has its id, its digest and its lines. Without lines, it is
    /// not listed again. Returns the changed keys and those that are gone.
    fn list(ranges: &mut RowRanges, listing: &[(i64, i64, &str)]) -> [Vec<String>; 2] {
        for (id, digest, lines) in listing.iter().filter(|range| !range.2.is_empty()) {
            let range = MarkedRows {
                digest: Some(*digest),
                lines: (*lines).into(),
            };
            ranges.received.insert(*id, range);
        }
        let digests = listing.iter().map(|(id, digest, _)| (*id, *digest));
        let RowChanges { changed, gone } = ranges.replace(&digests.collect());
        [changed, gone].map(|keys| keys.into_iter().map(String::from).collect())
    }

    #[test]
    fn a_key_is_gone_only_if_no_range_has_it() {
        let mut ranges = RowRanges::default();
        list(
            &mut ranges,
            &[(0, 1, "7\ta\n7\tb"), (1, 2, "7\tc"), (2, 3, "7\td")],
        );

        let [changed, gone] = list(&mut ranges, &[(1, 2, ""), (2, 4, "7\td\n8\ta")]);

        assert_eq!(changed, ["a"]);
        assert_eq!(gone, ["b"]);
        assert_eq!(ranges.row_count(), 3);
    }

    #[test]
    fn a_row_that_moves_with_its_mark_is_unchanged() {
        let mut ranges = RowRanges::default();
        list(&mut ranges, &[(0, 1, "7\ta"), (1, 2, "8\tb")]);

        let [changed, gone] = list(&mut ranges, &[(0, 3, "7\ta\n8\tb")]);

        assert!(changed.is_empty() && gone.is_empty());
        assert_eq!(ranges.row_count(), 2);
    }
}
