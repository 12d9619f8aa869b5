//! Sizes of rows, by which batches and parts are cut.

use arrow_array::{Array, cast::AsArray as _};
use arrow_schema::DataType;

/// Size of an offset in Arrow.
const OFFSET_BYTES: usize = 4;

/// Adds the size of each value of an array to the weight of its row.
pub(super) fn add(array: &dyn Array, weights: &mut [usize]) {
    let (offsets, items) = match array.data_type() {
        DataType::Utf8 => (array.as_string::<i32>().value_offsets(), None),
        DataType::Binary => (array.as_binary::<i32>().value_offsets(), None),
        DataType::List(_) => {
            let list = array.as_list::<i32>();
            (list.value_offsets(), Some(&**list.values()))
        }
        DataType::Map(..) => {
            let map = array.as_map();
            (map.value_offsets(), Some(map.entries() as &dyn Array))
        }
        DataType::Struct(_) => {
            let members = array.as_struct().columns();
            return members.iter().for_each(|it| add(it, weights));
        }
        DataType::FixedSizeBinary(width) => {
            return weights.iter_mut().for_each(|it| *it += *width as usize);
        }
        other => {
            let width = other.primitive_width().unwrap_or(1);
            return weights.iter_mut().for_each(|it| *it += width);
        }
    };
    let first = offsets.first().map_or(0, |it| *it as usize);
    let last = offsets.last().map_or(0, |it| *it as usize);
    let of_items = items.map(|items| {
        let mut all = vec![0; last - first];
        add(&items.slice(first, last - first), &mut all);
        all
    });
    for (weight, ends) in weights.iter_mut().zip(offsets.windows(2)) {
        let range = ends[0] as usize - first..ends[1] as usize - first;
        *weight += OFFSET_BYTES;
        *weight += match &of_items {
            Some(all) => all[range].iter().sum(),
            None => range.len(),
        };
    }
}
