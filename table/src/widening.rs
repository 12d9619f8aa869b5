//! Which types hold the values of others.

use geoclaim_common::{
    schema::{ColumnType, SchemaColumn},
    values::{CellType, Column, Precision},
};

/// Returns whether a column can go from one type to another without a loss.
pub(crate) fn widens(from: ColumnType, to: ColumnType) -> bool {
    use ColumnType::{Decimal, Float32, Float64, Int16, Int32, Int64, Null, Uint64};
    from == to
        || matches!(
            (from, to),
            (Null, _)
                | (Int16, Int32 | Float32)
                | (Int16 | Int32, Int64)
                | (Int16 | Int32 | Int64 | Uint64 | Float32, Float64 | Decimal)
        )
}

/// Returns whether a query of a column still works with another type: also each of its members
/// stays, and widens. JSON is no wider type, although it holds any value.
pub fn keeps(from: &CellType, to: &CellType) -> bool {
    match (from, to) {
        (CellType::List(from), CellType::List(to)) => keeps(from, to),
        (CellType::Map(from), CellType::Map(to)) => {
            keeps(&from[0], &to[0]) && keeps(&from[1], &to[1])
        }
        (CellType::Struct(from), CellType::Struct(to)) => from.iter().all(|old| {
            to.iter()
                .any(|new| new.name == old.name && keeps(&old.kind, &new.kind))
        }),
        _ => !from.is_nested() && widens(ColumnType::of(from), ColumnType::of(to)),
    }
}

/// Returns the type for a column that has values of two types. A cast to it fails only for an
/// integer that a double would round, and for NaN among values that are no numbers.
pub fn common_type(one: &CellType, other: &CellType) -> CellType {
    if one == other || *other == CellType::Null {
        return one.clone();
    }
    if *one == CellType::Null {
        return other.clone();
    }

    if one.is_nested() || other.is_nested() {
        return common_nested(&[one, other]).unwrap_or(CellType::Json);
    }
    if let Some(exact) = common_decimal(one, other) {
        return exact;
    }
    if let (CellType::Date, time) | (time, CellType::Date) = (one, other)
        && matches!(
            ColumnType::of(time),
            ColumnType::Timestamp | ColumnType::LocalTimestamp
        )
    {
        return time.clone();
    }

    let kind = common_column_type([one, other].map(ColumnType::of));
    // The usual time types have microseconds, so such times are kept as text.
    if needs_more_than_micros(one) || needs_more_than_micros(other) {
        return SchemaColumn::new("", kind).loosely_typed().kind;
    }
    kind.usual()
}

/// Returns the wider of two types. If neither widens to the other, that is a double or a decimal
/// for two numeric types, and otherwise JSON.
fn common_column_type(kinds: [ColumnType; 2]) -> ColumnType {
    use ColumnType::{Decimal, Float32, Float64, Json};
    let wider = kinds
        .into_iter()
        .find(|to| kinds.iter().all(|from| widens(*from, *to)));
    if let Some(wider) = wider {
        return wider;
    }

    let are_numbers = kinds
        .iter()
        .all(|kind| *kind == Float64 || widens(*kind, Decimal));
    let has_floats = kinds.contains(&Float32) || kinds.contains(&Float64);
    if !are_numbers {
        Json
    } else if has_floats && !kinds.contains(&Decimal) {
        Float64
    } else {
        Decimal
    }
}

/// Returns the type for a column that has values of all these types, in whichever order they come.
pub fn common_type_of<'a>(kinds: impl IntoIterator<Item = &'a CellType>) -> CellType {
    let kinds: Vec<_> = kinds
        .into_iter()
        .filter(|kind| **kind != CellType::Null)
        .collect();
    if kinds.iter().any(|kind| kind.is_nested()) {
        return common_nested(&kinds).unwrap_or(CellType::Json);
    }
    // Signed and unsigned numbers together need a decimal. After a float, each would become a
    // double. So floats come last.
    let (floats, others): (Vec<_>, Vec<_>) = kinds.into_iter().partition(|kind| is_float(kind));
    others
        .into_iter()
        .chain(floats)
        .fold(CellType::Null, |common, kind| common_type(&common, kind))
}

/// Unites the types inside some nested types; `None` unless all are lists, structs or maps.
fn common_nested(kinds: &[&CellType]) -> Option<CellType> {
    let first = *kinds.first()?;
    if kinds.iter().all(|kind| *kind == first) {
        return Some(first.clone());
    }

    let mut elements = Vec::new();
    let mut structs = Vec::new();
    let mut maps = Vec::new();
    for kind in kinds {
        match kind {
            CellType::List(element) => elements.push(&**element),
            CellType::Struct(members) => structs.push(&members[..]),
            CellType::Map(entry) => maps.push(entry),
            _ => return None,
        }
    }

    if elements.len() == kinds.len() {
        Some(CellType::List(common_type_of(elements).into()))
    } else if structs.len() == kinds.len() {
        common_members(&structs).map(CellType::Struct)
    } else if maps.len() == kinds.len() {
        let [key, value] = [0, 1].map(|side| common_type_of(maps.iter().map(|entry| &entry[side])));
        (key != CellType::Json).then(|| CellType::Map([key, value].into()))
    } else {
        None
    }
}

/// Returns the members of all structs; `None` if one has a name twice. They are in the order in
/// which they first appear, unless each struct is sorted, as those are that pyarrow infers.
fn common_members(structs: &[&[Column]]) -> Option<Vec<Column>> {
    let mut members = Vec::<Column>::new();
    for Column { name, .. } in structs.iter().copied().flatten() {
        if members.iter().any(|known| known.name == *name) {
            continue;
        }
        let has_name = |member: &&Column| member.name == *name;
        if structs
            .iter()
            .any(|fields| fields.iter().filter(has_name).count() > 1)
        {
            return None;
        }
        let kinds = structs
            .iter()
            .copied()
            .flatten()
            .filter(has_name)
            .map(|member| &member.kind);
        members.push(Column::new(name, common_type_of(kinds)));
    }

    if structs
        .iter()
        .all(|fields| fields.is_sorted_by_key(|member| &member.name))
    {
        members.sort_by(|one, other| one.name.cmp(&other.name));
    }
    Some(members)
}

/// Returns the decimal type with the digits of two such types, if there is one.
fn common_decimal(one: &CellType, other: &CellType) -> Option<CellType> {
    let mut integer_digits = 0;
    let mut decimals = 0;
    for kind in [one, other] {
        let CellType::Decimal { precision, scale } = *kind else {
            return None;
        };
        integer_digits = integer_digits.max(i64::from(precision) - i64::from(scale));
        decimals = decimals.max(i64::from(scale));
    }
    CellType::decimal(integer_digits + decimals, decimals)
}

/// Returns `kind` with each `Null` type in it, at any depth, replaced by the type at the same
/// position in `known`.
pub fn with_known_types(kind: &CellType, known: &CellType) -> CellType {
    match (kind, known) {
        (CellType::Null, _) => known.clone(),
        (CellType::List(element), CellType::List(known)) => {
            CellType::List(with_known_types(element, known).into())
        }
        (CellType::Map(entry), CellType::Map(known)) => CellType::Map(
            [0, 1]
                .map(|side| with_known_types(&entry[side], &known[side]))
                .into(),
        ),
        (CellType::Struct(members), CellType::Struct(known)) => {
            let completed = members.iter().map(|member| {
                let same_name = known.iter().find(|known| known.name == member.name);
                let known_kind = &same_name.unwrap_or(member).kind;
                Column::new(&member.name, with_known_types(&member.kind, known_kind))
            });
            CellType::Struct(completed.collect())
        }
        _ => kind.clone(),
    }
}

fn is_float(kind: &CellType) -> bool {
    matches!(
        kind,
        CellType::Float16 | CellType::Float32 | CellType::Float64
    )
}

fn needs_more_than_micros(kind: &CellType) -> bool {
    match kind {
        CellType::Time(unit) | CellType::Timestamp { unit, .. } => *unit == Precision::Nanos,
        other => matches!(other, CellType::TimeText(_)),
    }
}

#[cfg(test)]
mod tests {
    use arrow_array::ArrayRef;
    use fastrand::Rng;
    use geoclaim_common::values::Cell;

    use super::*;
    use crate::{cast, samples};

    #[test]
    fn widening_is_idempotent_and_commutative() {
        let types = samples::types();
        for one in &types {
            assert_eq!(common_type(one, one), *one);
            for other in &types {
                let common = common_type(one, other);
                assert_eq!(common_type(other, one), common, "{one}, {other}");
                assert_eq!(common_type(&common, one), common, "{one}, {other}");
            }
        }
    }

    #[test]
    fn widening_is_associative_unless_uint64_meets_a_float() {
        let types = samples::types();
        for first in &types {
            for second in &types {
                for third in &types {
                    let kinds = [first, second, third];
                    if kinds.contains(&&CellType::Uint64) && kinds.into_iter().any(is_float) {
                        continue;
                    }
                    let from_left = common_type(&common_type(first, second), third);
                    let from_right = common_type(first, &common_type(second, third));
                    assert_eq!(from_left, from_right, "{kinds:?}");
                }
            }
        }
    }

    #[test]
    fn the_type_of_a_column_does_not_depend_on_the_order_of_its_files() {
        let mut random = Rng::with_seed(1);
        let mut numbers = samples::types();
        numbers.retain(|kind| is_float(kind) || widens(ColumnType::of(kind), ColumnType::Decimal));
        for choices in [numbers, samples::types()] {
            for _ in 0..2_000 {
                let count = random.usize(3..6);
                let mut kinds: Vec<_> = (0..count)
                    .map(|_| &choices[random.usize(..choices.len())])
                    .collect();
                let common = common_type_of(kinds.iter().copied());
                random.shuffle(&mut kinds);
                assert_eq!(common_type_of(kinds.iter().copied()), common, "{kinds:?}");
            }
        }
        let mixed = [CellType::Float64, CellType::Uint64, CellType::Int64];
        assert_eq!(common_type_of(&mixed), CellType::Numeric);
    }

    fn list(element: CellType) -> CellType {
        CellType::List(element.into())
    }

    fn map(value: CellType) -> CellType {
        CellType::Map([CellType::Text, value].into())
    }

    fn struct_of(members: &[(&str, CellType)]) -> CellType {
        let members = members
            .iter()
            .map(|(name, kind)| Column::new(*name, kind.clone()));
        CellType::Struct(members.collect())
    }

    #[test]
    fn nested_types_are_united_part_by_part() {
        use CellType::{Float64, Int32, Json, Null, Text};
        for [one, other, expected] in [
            [list(Null), list(Text), list(Text)],
            [map(Int32), map(Float64), map(Float64)],
            [list(Int32), list(Text), list(Json)],
            [list(Text), Text, Json],
            [list(Text), map(Text), Json],
            [
                list(struct_of(&[("a", Null), ("b", Int32)])),
                list(struct_of(&[("c", Text), ("a", list(Text))])),
                list(struct_of(&[("a", list(Text)), ("b", Int32), ("c", Text)])),
            ],
        ] {
            assert_eq!(common_type(&one, &other), expected);
        }
    }

    #[test]
    fn json_is_no_wider_type() {
        for kind in samples::types() {
            let is_kept = matches!(kind, CellType::Null | CellType::Json);
            assert_eq!(keeps(&kind, &CellType::Json), is_kept, "{kind}");
        }
    }

    /// Checks that the wider type holds the one value of an array, or refuses it for a known
    /// reason.
    fn check_holds(value: &ArrayRef, kind: &CellType, wider: &CellType) {
        let cell = Cell::at(value, kind, 0);
        let Ok(widened) = cast(value, kind, wider) else {
            let is_long = matches!(cell, Cell::Whole(number) if number.unsigned_abs() > 1 << 53);
            assert!(
                is_long && *wider == CellType::Float64,
                "{wider} refuses {cell:?}"
            );
            return;
        };

        if *wider == CellType::Json {
            assert_eq!(
                Cell::at(&widened, wider, 0).is_null(),
                cell.is_null(),
                "{cell:?}"
            );
        } else if *kind == CellType::Date {
            assert_eq!(Cell::at(&widened, wider, 0).instant(), cell.instant());
        } else if *kind != CellType::Null {
            assert_eq!(
                cast(&widened, wider, kind).as_ref(),
                Ok(value),
                "{kind} to {wider}"
            );
        }
    }

    #[test]
    fn the_common_type_holds_the_values_of_both() {
        let mut random = Rng::with_seed(2);
        let types = samples::types();
        for kind in &types {
            for other in &types {
                for _ in 0..8 {
                    let value = samples::array(kind, 1, &mut random);
                    check_holds(&value, kind, &common_type(kind, other));
                }
            }
        }
    }

    #[test]
    fn values_that_differ_still_differ_as_json() {
        let mut random = Rng::with_seed(3);
        for kind in &samples::types() {
            for _ in 0..50 {
                let values = [(); 2].map(|()| samples::array(kind, 1, &mut random));
                let widened = values
                    .each_ref()
                    .map(|value| cast(value, kind, &CellType::Json).unwrap());
                let [one, other] = values.each_ref();
                assert_eq!(
                    widened.first() == widened.last(),
                    one == other,
                    "{values:?}"
                );
            }
        }
    }
}
