//! Finds types for the exact numbers that a GeoPackage would round. It has only doubles and signed
//! integers of 64 bits.

use std::collections::{BTreeMap, BTreeSet};

use geoclaim_common::{
    schema::{ColumnType, SchemaColumn},
    values::{Cell, is_double, not_finite, short, without_last_zeros},
};

use super::{rows::Rows, shape::TableShape};

/// The columns of decimals or unsigned integers that have another type in a GeoPackage, by name.
pub type WiderTypes = BTreeMap<String, ColumnType>;

/// The columns of exact numbers in some rows, by what they have.
#[derive(Debug, Default)]
pub struct LongNumbers {
    beyond_doubles: BTreeSet<String>,
    beyond_integers: BTreeSet<String>,
}

/// Returns whether a GeoPackage may be unable to hold a value of a type.
fn is_exact_number(kind: ColumnType) -> bool {
    matches!(kind, ColumnType::Decimal | ColumnType::Uint64)
}

impl LongNumbers {
    /// Looks at the values of some rows.
    pub fn add(&mut self, rows: &Rows) {
        for (index, column) in rows.columns.iter().enumerate() {
            if !is_exact_number(ColumnType::of(&column.kind)) {
                continue;
            }
            let (mut are_doubles, mut are_integers) = (true, true);
            for row in 0..rows.len() {
                match rows.cell(index, row) {
                    Cell::Whole(number) => are_integers &= i64::try_from(number).is_ok(),
                    // NaN is null in any type.
                    Cell::Decimal(digits) if digits != "NaN" => {
                        let digits = without_last_zeros(&digits);
                        are_integers &= digits.parse::<i64>().is_ok();
                        // A long integer can print as its double does, and still be another number.
                        are_doubles &= short(digits).is_some()
                            || not_finite(digits).is_some()
                            || (digits.contains('.') && is_double(digits));
                    }
                    _ => {}
                }
            }
            if !are_doubles {
                self.beyond_doubles.insert(column.name.clone());
            }
            if !are_integers {
                self.beyond_integers.insert(column.name.clone());
            }
        }
    }

    /// Returns a type for each column that does not hold its values: an integer, or else text.
    pub fn wider_types(&self, shape: &TableShape) -> WiderTypes {
        let mut types = WiderTypes::new();
        for SchemaColumn { name, kind, .. } in &shape.columns {
            let are_integers = !self.beyond_integers.contains(name);
            let is_held = match kind {
                ColumnType::Decimal => !self.beyond_doubles.contains(name),
                ColumnType::Text => true,
                _ => are_integers,
            };
            if !is_held {
                let wider = if are_integers {
                    ColumnType::Int64
                } else {
                    ColumnType::Text
                };
                types.insert(name.clone(), wider);
            }
        }
        types
    }
}

impl TableShape {
    /// Returns whether a column has decimals or unsigned integers.
    pub fn has_exact_numbers(&self) -> bool {
        self.columns
            .iter()
            .any(|column| is_exact_number(column.kind))
    }

    /// Forgets the `types` of columns that are gone, or no longer have exact numbers.
    pub fn retain_wider_types(&self, types: &mut WiderTypes) {
        types.retain(|name, _| {
            self.column(name)
                .is_some_and(|column| is_exact_number(column.kind))
        });
    }

    /// Gives some columns other types.
    pub fn widen(&mut self, types: &WiderTypes) {
        for column in &mut self.columns {
            if let Some(kind) = types.get(&column.name) {
                *column = SchemaColumn::new(&column.name, *kind);
            }
        }
    }
}
