//! Collects the old and the new features of a diff, and compares their values.

use std::{collections::BTreeMap, sync::Arc};

use geoclaim_common::{
    Fault, FaultKind, Spool,
    schema::ColumnType,
    values::{BinaryText, TypedValue, members},
};
use geoclaim_consumer::sink::table::TableShape;
use parking_lot::Mutex;
use serde_json::json;

use super::TableDiff;
use crate::{
    RegionFeature, RowOrder, StateProgress, TableBuilder,
    read::{FeatureSorter, RowReading},
    state::{RowTaker, SortedRows, Worker},
};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TableSide {
    Old,
    New,
}

/// Features that can differ, in temporary files.
#[derive(Clone)]
pub(crate) struct Sides(Arc<Mutex<FeatureSorter>>);

impl Sides {
    pub(crate) fn new(spool: &Spool) -> Self {
        Self(Arc::new(Mutex::new(FeatureSorter::new(
            RowOrder::Id,
            spool,
        ))))
    }

    pub(crate) fn push(&self, side: TableSide, feature: &RegionFeature) -> Result<(), Fault> {
        self.0
            .lock()
            .push_ranked(feature, side as i64, Some(side as u8))
    }

    /// Adds the features of some rows.
    pub(crate) async fn read(
        &self,
        side: TableSide,
        rows: SortedRows,
        reading: RowReading,
    ) -> Result<(), Fault> {
        let sides = self.clone();
        let take = move |features: Vec<RegionFeature>| {
            features.iter().try_for_each(|it| sides.push(side, it))
        };
        let produce = move |taker: &mut dyn RowTaker, worker: &Worker| {
            worker.begin("features read");
            rows.all()?
                .try_for_each(|row| taker.row(worker.count().and(row)?))
        };
        match Box::pin(reading.run(Arc::new(take), produce))
            .await?
            .first_unreadable
        {
            Some(first) => Err(Fault::new(
                FaultKind::Corrupt,
                format!("cannot compare the feature {first}; check that the store gives its body"),
            )),
            None => Ok(()),
        }
    }

    /// Compares the features of two tables, each with its number and its shape.
    pub(crate) async fn compare(
        self,
        old: Option<(u64, &TableShape)>,
        (to, new): (Option<u64>, &TableShape),
        progress: &StateProgress,
    ) -> Result<TableDiff, Fault> {
        let columns = Vec::from_iter(old.iter().flat_map(|it| &it.1.columns).chain(&new.columns));
        let names = ["change", "side", "changed"].map(|name| {
            let mut name = name.to_owned();
            while columns.iter().any(|it| it.name.eq_ignore_ascii_case(&name)) {
                name.insert(0, '_');
            }
            name
        });
        let (from, schema_changes) = (
            old.map(|it| it.0),
            old.map(|it| schema_changes(it.1, new)).unwrap_or_default(),
        );
        let is_time = |kind| {
            matches!(
                kind,
                ColumnType::Time | ColumnType::Timestamp | ColumnType::LocalTimestamp
            )
        };
        let times = BTreeMap::from_iter(
            new.columns
                .iter()
                .filter(|it| is_time(it.kind))
                .map(|it| (it.name.clone(), it.kind)),
        );
        Worker::run(progress, move |worker| {
            let sorter = std::mem::replace(
                &mut *self.0.lock(),
                FeatureSorter::new(RowOrder::Id, worker.spool()),
            );
            let (mut table, mut features) = (
                TableBuilder::in_spool(RowOrder::Id, worker.spool()),
                sorter.finish()?.all().peekable(),
            );
            let (mut added, mut changed, mut deleted, mut geometry, mut columns) =
                (0, 0, 0, 0, BTreeMap::new());
            let mut add = |feature, change: &str, side, differing: &[String]| {
                table.push_ranked(
                    &labelled(feature, &names, change, side, differing),
                    side as u8,
                )
            };
            worker.begin("changes compared");
            while let Some((feature, side)) = features.next().transpose()? {
                worker.count()?;
                match features
                    .next_if(|it| it.as_ref().is_ok_and(|it| it.0.id == feature.id))
                    .transpose()?
                {
                    Some((later, _)) => {
                        let mut differing = differing_columns(&feature, &later, &times);
                        differing
                            .iter()
                            .for_each(|name| *columns.entry(name.clone()).or_default() += 1);
                        if feature.wkb != later.wkb {
                            geometry += 1;
                            differing.push("geometry".to_owned());
                        }
                        if !differing.is_empty() {
                            changed += 1;
                            add(feature, "changed", TableSide::Old, &differing)?;
                            add(later, "changed", TableSide::New, &differing)?;
                        }
                    }
                    None if side == TableSide::Old as i64 => {
                        deleted += 1;
                        add(feature, "deleted", TableSide::Old, &[])?;
                    }
                    None => {
                        added += 1;
                        add(feature, "added", TableSide::New, &[])?;
                    }
                }
            }
            Ok(TableDiff {
                from,
                to,
                added,
                changed,
                deleted,
                geometry,
                columns,
                schema_changes,
                table: table.finish()?,
            })
        })
        .await
    }
}

/// Returns the columns with other values, by their names. A null is the same as no value, and `1.0` the same as `1`.
/// So are two spellings of a time, in the columns `times`.
fn differing_columns(
    old: &RegionFeature,
    new: &RegionFeature,
    times: &BTreeMap<String, ColumnType>,
) -> Vec<String> {
    let mut pairs = BTreeMap::<_, [Option<&str>; 2]>::new();
    for (at, feature) in [old, new].into_iter().enumerate() {
        for (name, value) in feature
            .properties
            .as_deref()
            .and_then(members)
            .unwrap_or_default()
        {
            pairs.entry(name).or_default()[at] = Some(value.get()).filter(|it| *it != "null");
        }
    }
    pairs.retain(|name, [old, new]| {
        let typed = |json, kind| TypedValue::of(json, kind, BinaryText::default());
        let form = |json| {
            times
                .get(&**name)
                .and_then(|kind| typed(json, *kind))
                .or_else(|| typed(json, ColumnType::Json))
        };
        old != new && old.and_then(form) != new.and_then(form)
    });
    pairs.into_keys().map(String::from).collect()
}

/// Puts the kind of the change before the properties of a feature.
fn labelled(
    mut feature: RegionFeature,
    names: &[String; 3],
    change: &str,
    side: TableSide,
    differing: &[String],
) -> RegionFeature {
    let values = [
        json!(change),
        json!(if side == TableSide::Old { "old" } else { "new" }),
        json!(differing),
    ];
    let labels = names
        .iter()
        .zip(values)
        .map(|(name, value)| format!("\"{name}\":{value}"));
    let own = feature
        .properties
        .as_deref()
        .and_then(|it| it.trim().strip_prefix('{')?.strip_suffix('}'));
    let all =
        Vec::from_iter(labels.chain(own.filter(|it| !it.trim().is_empty()).map(str::to_owned)));
    feature.properties = Some(format!("{{{}}}", all.join(",")));
    feature
}

fn schema_changes(old: &TableShape, new: &TableShape) -> Vec<String> {
    let kind_in = |shape: &TableShape, name: &str| {
        shape
            .columns
            .iter()
            .find(|it| it.name == name)
            .map(|it| it.kind)
    };
    let added = new
        .columns
        .iter()
        .filter(|it| kind_in(old, &it.name).is_none());
    let of_columns = old.columns.iter().chain(added).filter_map(|column| {
        let name = &column.name;
        match (kind_in(old, name), kind_in(new, name)) {
            (Some(was), Some(is)) => {
                (was != is).then(|| format!("the column {name:?} was {was}, and is {is}"))
            }
            (Some(_), None) => Some(format!("the column {name:?} is gone")),
            (None, _) => Some(format!("the column {name:?} is new")),
        }
    });
    let of_system = (old.epsg != new.epsg).then(|| {
        format!(
            "the coordinates were in EPSG:{}, and are in EPSG:{}",
            old.epsg, new.epsg
        )
    });
    of_columns.chain(of_system).collect()
}
