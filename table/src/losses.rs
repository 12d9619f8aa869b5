//! Finds the values that a destination cannot hold.

use std::collections::BTreeSet;

use arrow_array::{Array, MapArray, cast::AsArray as _};
use geoclaim_common::values::{Cell, CellType, Precision, members, not_finite};

use super::{
    digest::{IGNORED, bytes_at},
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
        let mut losses = Self::default();
        for (column, array) in rows.columns.iter().zip(&rows.cells) {
            // Each destination has nested values as JSON.
            let format = if column.kind.is_nested() {
                Destination::GeoJson
            } else {
                destination
            };
            let mut of_column = BTreeSet::new();
            collect_losses(array, &column.kind, format, &mut of_column);
            for loss in of_column {
                losses.add(&column.name, loss);
            }
        }
        losses
    }

    /// Returns the members that the GeoJSON features of some rows have had beside their properties.
    pub fn of_members(rows: &Rows) -> Self {
        let mut losses = Self::default();
        let objects = (0..rows.len()).filter_map(|row| members(rows.members(row)?));
        for (name, _) in objects.flatten() {
            if !IGNORED.contains(&&*name) {
                losses.add(&name, "the values are left out, because the GeoJSON source has them beside its properties");
            }
        }
        losses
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
        self.0
            .iter()
            .map(|(column, loss)| format!("in the column {column:?}, {loss}"))
            .collect()
    }
}

/// Adds what a destination loses of the values of an array to `losses`.
fn collect_losses(
    array: &dyn Array,
    kind: &CellType,
    to: Destination,
    losses: &mut BTreeSet<&'static str>,
) {
    match kind {
        CellType::List(element) => {
            collect_losses(array.as_list::<i32>().values(), element, to, losses)
        }
        CellType::Map(entry) => {
            let [key, value] = &**entry;
            if has_repeated_key(array.as_map(), key) {
                losses.insert("a repeated key of a map has only its last value, because JSON has each key once");
            }
            collect_losses(array.as_map().values(), value, to, losses);
        }
        CellType::Struct(members) => {
            for (member, values) in members.iter().zip(array.as_struct().columns()) {
                collect_losses(values, &member.kind, to, losses);
            }
        }
        scalar if is_at_risk(scalar, to) => {
            losses.extend(
                (0..array.len()).filter_map(|row| loss_of_value(&Cell::at(array, scalar, row), to)),
            );
        }
        _ => {}
    }
}

/// Returns whether a type that is not nested has values that a destination cannot hold.
fn is_at_risk(kind: &CellType, to: Destination) -> bool {
    use CellType as Type;
    match (kind, to) {
        (Type::Time(unit) | Type::Timestamp { unit, .. }, Destination::Postgres) => {
            *unit == Precision::Nanos
        }
        (Type::TimeText(_), Destination::Postgres) => true,
        (_, Destination::Postgres) => false,
        (Type::Date | Type::Timestamp { .. }, Destination::GeoPackage) => true,
        _ => matches!(
            kind,
            Type::Float16 | Type::Float32 | Type::Float64 | Type::Numeric
        ),
    }
}

fn has_repeated_key(map: &MapArray, kind: &CellType) -> bool {
    map.value_offsets().array_windows().any(|&[start, end]| {
        let entries = start as usize..end as usize;
        if entries.len() <= 1 {
            return false;
        }
        let keys: BTreeSet<_> = entries
            .clone()
            .map(|entry| bytes_at(map.keys(), kind, entry))
            .collect();
        keys.len() < entries.len()
    })
}

/// Returns what a destination loses of one value, as a phrase for a message. It is called only for
/// the types that are [at risk](is_at_risk) there.
fn loss_of_value(value: &Cell<'_>, to: Destination) -> Option<&'static str> {
    // A case that does not return gives a double, whose special values are checked below.
    let real = match value {
        Cell::Single(number) => f64::from(*number),
        Cell::Real(number) => *number,
        Cell::Decimal(digits) => not_finite(digits)?,
        Cell::Date(_) | Cell::Moment { .. } if to == Destination::GeoPackage => {
            return value.instant().is_some_and(is_infinite).then_some("infinite times are the text \"infinity\", which programs for a GeoPackage do not read");
        }
        Cell::Time(nanos) => return rounding_loss((*nanos).into()),
        Cell::Moment { nanos, .. } => return rounding_loss(*nanos),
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

fn is_infinite(nanos: i128) -> bool {
    nanos.unsigned_abs() == i128::MAX.unsigned_abs()
}

fn rounding_loss(nanos: i128) -> Option<&'static str> {
    (nanos % 1_000 != 0 && !is_infinite(nanos))
        .then_some("times are rounded to microseconds, because PostgreSQL has no finer ones")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_destination_has_its_own_types_at_risk() {
        use Destination::{GeoJson, GeoPackage, Postgres};
        for (kind, expected) in [
            (CellType::Float64, [true, false, true]),
            (CellType::Date, [true, false, false]),
            (CellType::Time(Precision::Nanos), [false, true, false]),
            (CellType::Time(Precision::Micros), [false, false, false]),
        ] {
            let at_risk = [GeoPackage, Postgres, GeoJson].map(|to| is_at_risk(&kind, to));
            assert_eq!(at_risk, expected, "{kind}");
        }
    }
}
