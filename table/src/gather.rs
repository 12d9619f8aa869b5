//! Copies single values of several arrays into one. They lie all over the memory, so the time goes into waiting for it.

use std::{hint::black_box, sync::Arc};

use arrow_array::{Array, ArrayRef, FixedSizeBinaryArray, cast::AsArray as _};
use arrow_buffer::NullBuffer;
use arrow_schema::{ArrowError, DataType};
use arrow_select::interleave::interleave;

/// Size of a line of the processor's cache.
const LINE_BYTES: usize = 64;

/// Returns values of some arrays with one type, each by the indices of its array and its row.
pub(super) fn gathered(
    arrays: &[&dyn Array],
    picks: &[(usize, usize)],
) -> Result<ArrayRef, ArrowError> {
    match arrays.first().map(|it| it.data_type()) {
        Some(DataType::FixedSizeBinary(12)) => fixed::<12>(arrays, picks),
        Some(DataType::FixedSizeBinary(16)) => fixed::<16>(arrays, picks),
        Some(DataType::Binary) => {
            load(arrays, picks);
            interleave(arrays, picks)
        }
        _ => interleave(arrays, picks),
    }
}

/// Arrow copies each of these values with a call of its own.
fn fixed<const N: usize>(
    arrays: &[&dyn Array],
    picks: &[(usize, usize)],
) -> Result<ArrayRef, ArrowError> {
    let all = Vec::from_iter(
        arrays
            .iter()
            .map(|it| it.as_fixed_size_binary().value_data().as_chunks::<N>().0),
    );
    let values = Vec::from_iter(picks.iter().map(|(array, row)| all[*array][*row]));
    let has_nulls = arrays.iter().any(|it| it.null_count() > 0);
    let nulls = has_nulls.then(|| {
        NullBuffer::from_iter(
            picks
                .iter()
                .map(|(array, row)| arrays[*array].is_valid(*row)),
        )
    });
    Ok(Arc::new(FixedSizeBinaryArray::try_new(
        N as i32,
        values.into_flattened().into(),
        nulls,
    )?))
}

/// Brings the start of each value into the cache. In this short loop, the processor waits for many at once.
fn load(arrays: &[&dyn Array], picks: &[(usize, usize)]) {
    let all = Vec::from_iter(arrays.iter().map(|it| it.as_binary::<i32>()));
    let mut sum = 0;
    for (array, row) in picks {
        let start = all[*array].value_offsets()[*row] as usize;
        let bytes = all[*array].value_data();
        sum ^= (0..3).fold(0, |sum, line| {
            sum ^ bytes.get(start + line * LINE_BYTES).unwrap_or(&0)
        });
    }
    black_box(sum);
}
