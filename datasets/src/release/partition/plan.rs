//! Cuts a table into slices of about the same size.
//!
//! The lists of parts have no keys, so the plan downloads a few parts: the first one of each slice of the base, and a
//! sample of the change sets, which shows where these have added many rows.

use std::num::NonZeroU64;

use geoclaim_common::Fault;
use geoclaim_consumer::areas::AreaSet;
use geoclaim_shard::plumbing::{PartFile, is_near, is_part_near};
use geoclaim_table::Rows;

use super::key_range::{
    KeyRange, PartPosition, RowSortKey, TableSlice, sorted_count, spatial_key_of_single_row,
};
use crate::release::{
    GeometryClaim, ReleasedTable,
    format::{bbox::edges_of, part::LONG_ROW_BYTES},
    scan::table::TableScan,
};

/// Size of a full slice: its rows, the bytes of its parts, or those of its large geometries before compression.
const FULL_ROWS: u64 = 250_000;
const FULL_PART_BYTES: f64 = (64 << 20) as f64;
const FULL_BODY_BYTES: f64 = (128 << 20) as f64;

/// A small table gets up to this many slices, if each has enough parts, and they add little to its download.
const SMALL_SLICES: f64 = 4.0;
const LEAST_PARTS: f64 = 8.0;
const ADDED_SHARE: f64 = 0.15;

/// Usual size of an entry in a list of parts, and of a manifest, in bytes.
const ENTRY_BYTES: f64 = 200.0;
const MANIFEST_BYTES: f64 = 12_000.0;

/// Number of samples for the rows of one slice.
const SAMPLES: f64 = 8.0;

/// Multiple of the size of a slice up to which an excess counts as a sampling error.
const TOLERANCE: f64 = 1.5;

/// Parts with large geometries are all read for their sizes, if these have so many times their bytes.
const BODIES_PER_PART: u64 = 40;

/// A list can end with this many small parts of one row, one for each class of size. More are long rows.
const SMALL_SINGLES: usize = 4;

/// A part that intersects the areas, with its weight: the share of a full slice that it takes.
#[derive(Clone, Copy)]
struct WeighedPart<'l> {
    part: &'l PartFile,
    position: PartPosition,
    is_sorted: bool,
    /// The share of a full slice that its rows take, and its large geometries by estimate.
    rows_weight: f64,
    bodies_weight: f64,
}

/// A key at which a slice can begin.
struct CutPoint {
    key: RowSortKey,
    /// Weight of the rows that it stands for.
    weight: f64,
    /// A slice begins here if the one before would exceed this weight.
    limit: f64,
}

/// A part whose keys are needed.
struct PartProbe<'l> {
    candidate: WeighedPart<'l>,
    /// The weight and the limit of the cut point at its first key; `None` if it is so heavy that it
    /// is cut between its rows.
    as_one_point: Option<(f64, f64)>,
}

impl WeighedPart<'_> {
    /// Returns its position, if it is a sorted part of the base.
    fn base_index(&self) -> Option<usize> {
        let (list_index, part_index) = self.position;
        (list_index == 0 && self.is_sorted).then_some(part_index)
    }

    fn weight(&self) -> f64 {
        self.rows_weight + self.bodies_weight
    }

    /// Returns a number from 0 to 1 that is random, but the same in each plan.
    fn chance(&self) -> f64 {
        let digits = self.part.sha256.get(..4).unwrap_or_default();
        f64::from(u16::from_str_radix(digits, 16).unwrap_or(0)) / 65_536.0
    }

    /// Returns cut points within this part. Consecutive rows share a point until it has the weight
    /// `step / SAMPLES`, where `step` is the weight of a slice.
    fn cut_points(
        &self,
        rows: &Rows,
        areas: Option<&AreaSet>,
        step: f64,
    ) -> Result<Vec<CutPoint>, Fault> {
        let mut points = Vec::<CutPoint>::new();
        for row in (0..rows.len()).filter(|row| is_near(edges_of(rows, *row), areas)) {
            let claim = rows.claim(row).map(GeometryClaim::parse).transpose()?;
            let weight = self.rows_weight / rows.len() as f64
                + claim.map_or(0.0, |claim| claim.check.length as f64 / FULL_BODY_BYTES);
            match points.last_mut() {
                Some(last) if last.weight + weight < step / SAMPLES => last.weight += weight,
                _ => points.push(CutPoint {
                    key: RowSortKey::of(rows, row),
                    weight,
                    limit: step,
                }),
            }
        }
        Ok(points)
    }
}

/// Returns the parts near the areas, each with its weight.
fn weigh_parts<'l>(
    lists: &'l [Vec<PartFile>],
    table: &ReleasedTable,
    areas: Option<&AreaSet>,
    full_rows: u64,
) -> Vec<WeighedPart<'l>> {
    let with_claims = lists.iter().flatten().filter(|part| part.has_claims);
    let claim_rows: f64 = with_claims.map(|part| part.rows as f64).sum();
    let body_weight = table.body_bytes as f64 / FULL_BODY_BYTES / claim_rows.max(1.0);

    let mut weighed = Vec::new();
    for (list_index, list) in lists.iter().enumerate() {
        let sorted = sorted_count(list);
        let near = list.iter().enumerate();
        for (part_index, part) in near.filter(|(_, part)| is_part_near(part, areas)) {
            let rows = part.rows as f64;
            // A long row can be small in its file.
            let min_bytes = if part_index >= sorted + SMALL_SINGLES {
                LONG_ROW_BYTES
            } else {
                0
            };
            let bytes = part.bytes.max(min_bytes as u64) as f64;
            weighed.push(WeighedPart {
                part,
                position: (list_index, part_index),
                is_sorted: part_index < sorted,
                rows_weight: (rows / full_rows as f64).max(bytes / FULL_PART_BYTES),
                bodies_weight: if part.has_claims {
                    rows * body_weight
                } else {
                    0.0
                },
            });
        }
    }
    weighed
}

fn total_weight(parts: &[WeighedPart<'_>]) -> f64 {
    parts.iter().map(WeighedPart::weight).sum()
}

/// Returns the bytes of a list that one more slice adds to the download. Each slice reads all
/// lists, and shares a part or two of each with its neighbour.
fn overhead_bytes(list: &[PartFile]) -> f64 {
    let bytes: f64 = list.iter().map(|part| part.bytes as f64).sum();
    let count = list.len() as f64;
    count * ENTRY_BYTES + 1.5 * bytes / count.max(1.0)
}

/// Returns the number of slices for a table that needs fewer, so that several workers can share it.
fn slice_count_of_small_table(lists: &[Vec<PartFile>], near: &[WeighedPart<'_>]) -> f64 {
    let bytes: f64 = near.iter().map(|weighed| weighed.part.bytes as f64).sum();
    let added = MANIFEST_BYTES + lists.iter().map(|list| overhead_bytes(list)).sum::<f64>();
    let cheap = 1.0 + ADDED_SHARE * bytes / added;
    let most = SMALL_SLICES.min(near.len() as f64 / LEAST_PARTS);
    cheap.min(most).floor()
}

/// Chooses the parts whose keys must be downloaded to cut `count` slices, each of the weight
/// `step`: the first part of each run of the base, each heavy part, and a sample of the change
/// sets.
fn choose_probes<'l>(near: &[WeighedPart<'l>], count: f64, step: f64) -> Vec<PartProbe<'l>> {
    let claim_bytes: f64 = near
        .iter()
        .filter(|weighed| weighed.part.has_claims)
        .map(|weighed| weighed.part.bytes as f64)
        .sum();
    let body_bytes = near
        .iter()
        .map(|weighed| weighed.bodies_weight)
        .sum::<f64>()
        * FULL_BODY_BYTES;
    let reads_claims = body_bytes >= claim_bytes * BODIES_PER_PART as f64;
    let is_heavy = |weighed: &WeighedPart<'_>| {
        weighed.weight() > step || (reads_claims && weighed.part.has_claims)
    };
    let (base, changes): (Vec<WeighedPart<'l>>, Vec<WeighedPart<'l>>) = near
        .iter()
        .filter(|weighed| weighed.is_sorted)
        .copied()
        .partition(|weighed| weighed.base_index().is_some());

    // The base is cut into runs of the same weight, and the first part of each is a probe.
    let mut probes = Vec::<PartProbe<'l>>::new();
    let run_weight = total_weight(&base) / count;
    let mut weight_before = 0.0;
    let mut last_run = -1.0;
    for candidate in base {
        // A part belongs to the run that has the middle of its weight.
        let run = ((weight_before + candidate.weight() / 2.0) / run_weight).floor();
        weight_before += candidate.weight();
        let begins_run = last_run < run;
        last_run = run;
        match probes
            .last_mut()
            .and_then(|probe| probe.as_one_point.as_mut())
        {
            Some((weight, _)) if !begins_run && !is_heavy(&candidate) => {
                *weight += candidate.weight()
            }
            _ => {
                // The limit 0 forces a slice to begin at this part.
                let limit = if begins_run { 0.0 } else { step };
                let as_one_point = (!is_heavy(&candidate)).then_some((candidate.weight(), limit));
                probes.push(PartProbe {
                    candidate,
                    as_one_point,
                });
            }
        }
    }

    // The change sets are sampled only if they can make a slice too large.
    if total_weight(&changes) > (TOLERANCE - 1.0) * step {
        let stride = step / SAMPLES;
        for candidate in changes {
            if is_heavy(&candidate) {
                probes.push(PartProbe {
                    candidate,
                    as_one_point: None,
                });
            // A part is sampled with the probability of its weight divided by `stride`, and then
            // stands for at least that stride.
            } else if candidate.chance() * stride < candidate.weight() {
                let as_one_point = Some((candidate.weight().max(stride), TOLERANCE * step));
                probes.push(PartProbe {
                    candidate,
                    as_one_point,
                });
            }
        }
    }
    probes
}

/// Groups the cut points into slices, and returns their key ranges. `first_keys` has the index and
/// the first key of some parts of the base, in order. `boxless` has the parts with one row and no
/// box, in the order of their keys.
fn slices_at(
    mut points: Vec<CutPoint>,
    first_keys: &[(usize, RowSortKey)],
    boxless: &[(RowSortKey, PartPosition)],
) -> Vec<TableSlice> {
    points.sort_by(|a, b| a.key.cmp(&b.key));
    // The first key of each slice, and its weight.
    let mut starts = Vec::<(RowSortKey, f64)>::new();
    for point in points {
        match starts.last_mut() {
            Some((key, weight)) if *key == point.key || *weight + point.weight <= point.limit => {
                *weight += point.weight;
            }
            _ => starts.push((point.key, point.weight)),
        }
    }
    // A single slice is the whole table, which needs no key range.
    if starts.len() < 2 {
        return vec![TableSlice::All];
    }

    let total: f64 = starts.iter().map(|(_, weight)| weight).sum();
    let mut weight_before = 0.0;
    let mut slices = Vec::new();
    for (index, (key, weight)) in starts.iter().enumerate() {
        let from = (index > 0).then_some(key);
        let to = starts.get(index + 1).map(|(next, _)| next);
        // The sampled parts around the range bound the parts of the base that it can touch.
        let first = from.and_then(|from| {
            first_keys[..first_keys.partition_point(|(_, key)| key <= from)].last()
        });
        let after =
            to.and_then(|to| first_keys.get(first_keys.partition_point(|(_, key)| key < to)));
        let before = |bound: &RowSortKey| boxless.partition_point(|(key, _)| key < bound);
        let assigned = &boxless[from.map_or(0, before)..to.map_or(boxless.len(), before)];

        slices.push(TableSlice::Between(Box::new(KeyRange {
            from: from.cloned(),
            to: to.cloned(),
            base: first.map_or(0, |(part, _)| *part)
                ..after.map_or(u32::MAX as usize, |(part, _)| *part),
            is_aligned: first.map(|(_, key)| key) == from && after.map(|(_, key)| key) == to,
            middle: (1_000.0 * (weight_before + weight / 2.0) / total) as usize,
            placeless: Some(assigned.iter().map(|(_, position)| *position).collect()),
        })));
        weight_before += weight;
    }
    slices
}

impl<'a> TableScan<'a> {
    /// Returns at least one slice. Together, they have each row of the table once. `lists` are
    /// [those of the table](crate::release::ReleaseFiles::lists_of), and `rows` replaces the size of a full slice.
    pub(crate) fn slices(
        &self,
        lists: &[Vec<PartFile>],
        rows: Option<NonZeroU64>,
    ) -> Result<Vec<TableSlice>, Fault> {
        let Self { table, worker, .. } = *self;
        let areas = self.areas();
        let near = weigh_parts(lists, table, areas, rows.map_or(FULL_ROWS, u64::from));
        let total = total_weight(&near);
        let min_count = if rows.is_some() {
            1.0
        } else {
            slice_count_of_small_table(lists, &near)
        };
        // The sum of the weights has rounding errors.
        let count = (total - 1e-6).ceil().max(min_count);
        // The parts of format 1 have envelopes, in another order.
        if count < 2.0 || table.is_format_1 {
            return Ok(vec![TableSlice::All]);
        }
        let step = total / count;

        let (with_box, boxless): (Vec<WeighedPart<'_>>, Vec<_>) = near
            .iter()
            .filter(|weighed| !weighed.is_sorted)
            .copied()
            .partition(|single| single.part.bbox.is_some());
        // Rows without a box all have the same spatial key, so only their ids can divide them.
        let keys = self.keys_of_singles(&boxless)?;
        let spatial_keys = with_box
            .iter()
            .map(|single| RowSortKey(spatial_key_of_single_row(single.part), String::new()));
        let mut points: Vec<_> = with_box
            .iter()
            .chain(&boxless)
            .zip(spatial_keys.chain(keys.clone()))
            .map(|(single, key)| CutPoint {
                key,
                weight: single.weight(),
                limit: TOLERANCE * step,
            })
            .collect();
        let positions = boxless.iter().map(|single| single.position);
        let mut boxless_keys: Vec<_> = keys.into_iter().zip(positions).collect();
        boxless_keys.sort();

        let probes = choose_probes(&near, count, step);
        let parts: Vec<_> = probes
            .iter()
            .map(|probe| probe.candidate.part.clone())
            .collect();
        worker.begin("parts sampled");
        worker.count_to(parts.len() as u64);
        let mut first_keys = Vec::new();
        for (heads, probe) in self.read_heads(parts).zip(probes) {
            let heads = heads?;
            worker.count()?;
            let key = RowSortKey::of(&heads, 0);
            if let Some(index) = probe.candidate.base_index() {
                first_keys.push((index, key.clone()));
            }
            match probe.as_one_point {
                Some((weight, limit)) => points.push(CutPoint { key, weight, limit }),
                None => points.append(&mut probe.candidate.cut_points(&heads, areas, step)?),
            }
        }
        Ok(slices_at(points, &first_keys, &boxless_keys))
    }

    /// Returns the key of the only row of each part. It downloads no values if the store serves ranges.
    fn keys_of_singles(&self, singles: &[WeighedPart<'_>]) -> Result<Vec<RowSortKey>, Fault> {
        let parts: Vec<_> = singles.iter().map(|single| single.part.clone()).collect();
        let worker = self.worker;
        let columns = self.table.columns();
        let ids = self.files.first_ids_in(&parts, &columns, &worker.progress);
        let ids = worker.wait(async { Ok(ids.await) })?;

        let unknown = parts.iter().zip(&ids).filter(|(_, id)| id.is_none());
        let mut full_downloads = self.read_heads(unknown.map(|(part, _)| part.clone()).collect());
        let mut keys = Vec::new();
        for (part, id) in parts.iter().zip(ids) {
            if let Some(id) = id {
                keys.push(RowSortKey(spatial_key_of_single_row(part), id));
            } else if let Some(heads) = full_downloads.next() {
                keys.push(RowSortKey::of(&heads?, 0));
            }
        }
        Ok(keys)
    }

    /// Returns the slice from the first to the last key of one part.
    pub(crate) fn slice_of_part(
        &self,
        lists: &[Vec<PartFile>],
        (list_index, part_index): PartPosition,
    ) -> Result<TableSlice, Fault> {
        let list = &lists[list_index];
        let is_aligned = list_index == 0 && part_index < sorted_count(list);
        let Some(heads) = self
            .read_heads(vec![list[part_index].clone()])
            .next()
            .transpose()?
        else {
            return Ok(TableSlice::Nothing);
        };

        let RowSortKey(spatial_key, id) = RowSortKey::of(&heads, heads.len() - 1);
        Ok(TableSlice::Between(Box::new(KeyRange {
            from: Some(RowSortKey::of(&heads, 0)),
            // The end is exclusive, and this is the next possible id.
            to: Some(RowSortKey(spatial_key, id + "\0")),
            base: if is_aligned {
                part_index..part_index + 1
            } else {
                0..lists[0].len()
            },
            is_aligned,
            middle: 1_000 * part_index / list.len(),
            placeless: None,
        })))
    }

    /// Reads the rows of each part without values and geometries, also outside the areas. A part
    /// without rows is an error.
    fn read_heads(
        &self,
        parts: Vec<PartFile>,
    ) -> impl Iterator<Item = Result<Rows, Fault>> + use<'a> {
        self.clone().within(None).heads_only().read(parts)
    }
}
