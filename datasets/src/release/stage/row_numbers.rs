//! The numbers that rows have in a staged table.

use std::sync::{Arc, LazyLock};

use geoclaim_common::values::{CellType, Column};
use geoclaim_table::{
    Rows,
    arrow_array::{UInt64Array, cast::AsArray as _, types::UInt64Type},
};

/// Returns rows whose only column has these numbers.
pub(super) fn numbered(rows: Rows, numbers: UInt64Array) -> Rows {
    static COLUMNS: LazyLock<Arc<[Column]>> =
        LazyLock::new(|| [Column::new("number", CellType::Uint64)].into());
    Rows {
        columns: Arc::clone(&COLUMNS),
        cells: vec![Arc::new(numbers)],
        ..rows
    }
}

pub(crate) fn number_of(rows: &Rows, row: usize) -> u64 {
    rows.cells[0].as_primitive::<UInt64Type>().value(row)
}
