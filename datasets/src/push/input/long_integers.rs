//! Finds the integers that a double would round. Beside the floats of another file, they need a decimal type.

use std::collections::BTreeSet;

use geoclaim_common::values::{CellType, Column};
use geoclaim_table::{
    Rows,
    arrow_array::{
        Array,
        cast::AsArray as _,
        types::{Int64Type, UInt64Type},
    },
};

/// The paths of such integers: the name of a column, and then a step for each nested type.
#[derive(Debug, Default)]
pub(crate) struct LongIntegers(BTreeSet<Vec<String>>);

/// The steps into a list, and into the two sides of a map.
const ELEMENT: &str = "element";
const KEY: &str = "key";
const VALUE: &str = "value";

fn is_rounded(number: i128) -> bool {
    number.unsigned_abs() > 1 << f64::MANTISSA_DIGITS && number as f64 as i128 != number
}

fn below(path: &[String], step: &str) -> Vec<String> {
    [path, &[step.to_owned()]].concat()
}

impl LongIntegers {
    pub(crate) fn add(&mut self, rows: &Rows) {
        for (column, values) in rows.columns.iter().zip(&rows.cells) {
            self.search(values, &column.kind, vec![column.name.clone()]);
        }
    }

    fn search(&mut self, values: &dyn Array, kind: &CellType, path: Vec<String>) {
        match kind {
            CellType::Int64 => {
                self.record_if_rounded(values.as_primitive::<Int64Type>().iter(), path)
            }
            CellType::Uint64 => {
                self.record_if_rounded(values.as_primitive::<UInt64Type>().iter(), path)
            }
            CellType::List(element) => {
                self.search(
                    values.as_list::<i32>().values(),
                    element,
                    below(&path, ELEMENT),
                );
            }
            CellType::Map(entry) => {
                self.search(values.as_map().keys(), &entry[0], below(&path, KEY));
                self.search(values.as_map().values(), &entry[1], below(&path, VALUE));
            }
            CellType::Struct(members) => {
                for (member, values) in members.iter().zip(values.as_struct().columns()) {
                    self.search(values, &member.kind, below(&path, &member.name));
                }
            }
            _ => {}
        }
    }

    fn record_if_rounded<N: Into<i128>>(
        &mut self,
        numbers: impl Iterator<Item = Option<N>>,
        path: Vec<String>,
    ) {
        if numbers.flatten().map(Into::into).any(is_rounded) {
            self.0.insert(path);
        }
    }

    pub(super) fn merge(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    /// Returns the type of a column with a decimal in place of each double that would round an integer.
    pub(crate) fn exact_type(&self, column: &str, kind: &CellType) -> CellType {
        self.exact_type_at(kind, &[column.to_owned()])
    }

    fn exact_type_at(&self, kind: &CellType, path: &[String]) -> CellType {
        let inner = |kind: &CellType, step: &str| self.exact_type_at(kind, &below(path, step));
        match kind {
            CellType::Float64 if self.0.contains(path) => CellType::Numeric,
            CellType::List(element) => CellType::List(inner(element, ELEMENT).into()),
            CellType::Map(entry) => {
                CellType::Map([inner(&entry[0], KEY), inner(&entry[1], VALUE)].into())
            }
            CellType::Struct(members) => CellType::Struct(
                members
                    .iter()
                    .map(|member| Column::new(&member.name, inner(&member.kind, &member.name)))
                    .collect(),
            ),
            _ => kind.clone(),
        }
    }
}
