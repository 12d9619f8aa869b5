//! Finds the values that a destination cannot hold.

use std::collections::BTreeSet;

use arrow_array::{Array, MapArray, cast::AsArray as _};
use geoclaim_common::values::{Cell, CellType, Precision, is_double, members, not_finite};

use super::{
    digest::{IGNORED, cell_bytes},
    rows::Rows,
};

/// Where rows are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names say it")]
pub enum Destination {
    GeoPackage,
    Postgres,
    GeoJson,
}

/// Names of columns, each with what becomes of some of its values.
#[derive(Clone, Debug, Default)]
pub struct Losses(BTreeSet<(String, &'static str)>);

const IN_JSON: &str = "NaN and infinite numbers are null, because JSON has none";

impl Losses {
    /// Returns what a destination loses of some rows.
    pub fn of(rows: &Rows, destination: Destination) -> Self {
        let mut all = Self::default();
        for (column, array) in rows.columns.iter().zip(&rows.cells) {
            let format = if column.kind.is_nested() {
                Destination::GeoJson
            } else {
                destination
            };
            let mut found = BTreeSet::new();
            find(array, &column.kind, format, &mut found);
            all.0
                .extend(found.into_iter().map(|it| (column.name.clone(), it)));
        }
        all
    }

    /// Returns the members that the GeoJSON features of some rows have had beside their properties.
    pub fn of_members(rows: &Rows) -> Self {
        let mut all = Self::default();
        let objects = (0..rows.len()).filter_map(|row| members(rows.members(row)?));
        for (name, _) in objects.flatten() {
            if !IGNORED.contains(&&*name) {
                all.add(&name, "the values are left out, because the GeoJSON source has them beside its properties");
            }
        }
        all
    }

    /// Adds a loss.
    pub fn add(&mut self, column: &str, loss: &'static str) {
        self.0.insert((column.to_owned(), loss));
    }

    /// Adds the losses of other rows.
    pub fn merge(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    /// Returns a sentence for each loss.
    pub fn sentences(&self) -> Vec<String> {
        let sentence = |(column, loss): &(String, _)| format!("in the column {column:?}, {loss}");
        self.0.iter().map(sentence).collect()
    }
}

fn find(array: &dyn Array, kind: &CellType, to: Destination, found: &mut BTreeSet<&'static str>) {
    use CellType as Type;
    let is_at_risk = match (kind, to) {
        (Type::List(element), _) => {
            return find(array.as_list::<i32>().values(), element, to, found);
        }
        (Type::Map(both), _) => {
            let loss =
                "a repeated key of a map has only its last value, because JSON has each key once";
            found.extend(has_repeated_key(array.as_map(), &both[0]).then_some(loss));
            return find(array.as_map().values(), &both[1], to, found);
        }
        (Type::Struct(members), _) => {
            let both = members.iter().zip(array.as_struct().columns());
            return both.for_each(|(it, values)| find(values, &it.kind, to, found));
        }
        (Type::Time(unit) | Type::Timestamp { unit, .. }, Destination::Postgres) => {
            *unit == Precision::Nanos
        }
        (Type::TimeText(_), Destination::Postgres) => true,
        (_, Destination::Postgres) => false,
        (
            Type::Uint64 | Type::Decimal { .. } | Type::Date | Type::Timestamp { .. },
            Destination::GeoPackage,
        ) => true,
        _ => matches!(
            kind,
            Type::Float16 | Type::Float32 | Type::Float64 | Type::Numeric
        ),
    };
    if is_at_risk {
        found.extend((0..array.len()).filter_map(|row| loss(&Cell::at(array, kind, row), to)));
    }
}

fn has_repeated_key(map: &MapArray, kind: &CellType) -> bool {
    let key = |at: i32| {
        let mut bytes = Vec::new();
        cell_bytes(&Cell::at(map.keys(), kind, at as usize), &mut bytes);
        bytes
    };
    let mut entries = map.value_offsets().windows(2).map(|it| it[0]..it[1]);
    entries.any(|it| it.len() > 1 && BTreeSet::from_iter(it.clone().map(key)).len() < it.len())
}

fn loss(value: &Cell<'_>, to: Destination) -> Option<&'static str> {
    let real = match value {
        Cell::Single(number) => f64::from(*number),
        Cell::Real(number) => *number,
        Cell::Decimal(digits) => match not_finite(digits) {
            Some(number) => number,
            None if to != Destination::GeoPackage || is_double(digits) => return None,
            None => {
                return Some("long decimals are rounded, because a GeoPackage has only doubles");
            }
        },
        Cell::Whole(number) if i64::try_from(*number).is_err() => {
            return Some(
                "numbers from 2^63 on are doubles, because a GeoPackage has no such integers",
            );
        }
        Cell::Date(_) | Cell::Moment { .. } if to == Destination::GeoPackage => {
            let is_infinite = value
                .instant()
                .is_some_and(|it| it.unsigned_abs() == i128::MAX.unsigned_abs());
            return is_infinite.then_some("infinite times are the text \"infinity\", which programs for a GeoPackage do not read");
        }
        Cell::Time(nanos) => return rounded((*nanos).into()),
        Cell::Moment { nanos, .. } => return rounded(*nanos),
        _ => return None,
    };
    match to {
        Destination::GeoPackage if real.is_nan() => {
            Some("NaN is null, because a GeoPackage has none")
        }
        Destination::GeoPackage if real == 0.0 && real.is_sign_negative() => {
            Some("-0 is 0, because a GeoPackage has only one zero")
        }
        Destination::GeoJson if !real.is_finite() => Some(IN_JSON),
        _ => None,
    }
}

fn rounded(nanos: i128) -> Option<&'static str> {
    (nanos % 1_000 != 0 && nanos.unsigned_abs() != i128::MAX.unsigned_abs())
        .then_some("times are rounded to microseconds, because PostgreSQL has no finer ones")
}
