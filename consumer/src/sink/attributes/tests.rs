//! Tests of the attribute columns.

use super::*;

fn fit(columns: &mut AttributeColumns, properties: &str) -> usize {
    let changes = columns.changes(&attributes(Some(properties)), 5);
    let count = changes.len();
    for change in changes {
        columns.accept(change);
    }
    count
}

fn kinds(columns: &AttributeColumns) -> Vec<(&str, &str)> {
    columns
        .iter()
        .map(|(_, column)| (&*column.name, &*column.kind.name().leak()))
        .collect()
}

#[test]
fn columns_grow_and_their_types_widen_in_any_order() {
    let first = r#"{"name":"a","pop":5,"dense":1,"flag":true,"none":null}"#;
    let second = r#"{"name":7,"pop":5.5,"dense":2,"flag":false,"tags":["x"]}"#;
    let expected = [
        ("dense", "integer"),
        ("flag", "boolean"),
        ("name", "text"),
        ("pop", "real"),
        ("tags", "text"),
    ];

    for order in [[first, second], [second, first]] {
        let mut columns = AttributeColumns::default();
        assert!(fit(&mut columns, order[0]) > 0);
        fit(&mut columns, order[1]);
        assert_eq!(kinds(&columns), expected);
        assert_eq!(
            fit(&mut columns, order[0]),
            0,
            "a repetition changes nothing"
        );
    }
}

#[test]
fn column_names_are_free_and_limited() {
    let names = ["version", "geom", "xmin"].map(str::to_owned);
    let mut columns = AttributeColumns::new(BTreeMap::new(), names);
    fit(
        &mut columns,
        r#"{"Name":1,"name":2,"XMIN":3," ":4,"geom":5,"sixth":6}"#,
    );
    let names: Vec<&str> = kinds(&columns).into_iter().map(|(name, _)| name).collect();
    assert_eq!(names, ["property", "Name", "XMIN_2", "geom_2", "name_2"]);
    let long = columns.free_name(&"é".repeat(100), &BTreeSet::new());
    assert_eq!((&long[..51], long.len()), (&*("é".repeat(25) + "_"), 57));
    assert!(is_name_for(&"é".repeat(29), &"é".repeat(100)));
}

#[test]
fn a_null_gets_a_column_and_the_first_value_gives_it_a_type() {
    let mut columns = AttributeColumns::default();
    fit(&mut columns, r#"{"a":null,"b":null,"c":null}"#);
    assert_eq!(kinds(&columns), [("a", "null"), ("b", "null")]);
    fit(&mut columns, r#"{"a":1,"c":true}"#);
    assert_eq!(fit(&mut columns, r#"{"a":null,"c":null}"#), 0);
    assert_eq!(
        kinds(&columns),
        [("a", "integer"), ("b", "null"), ("c", "boolean")]
    );
}

#[test]
fn a_refused_change_is_not_tried_again() {
    let mut columns = AttributeColumns::default();
    let attributes = attributes(Some(r#"{"a":1}"#));
    let change = columns.changes(&attributes, 5).remove(0);
    columns.refuse(change);
    assert_eq!(columns.changes(&attributes, 5), []);
}

#[test]
fn numbers_outside_the_range_of_a_column_become_text() {
    let kind = |json: &str| attributes(Some(&format!(r#"{{"a":{json}}}"#)))["a"].kind;
    assert_eq!(kind("9223372036854775807"), AttributeType::Integer);
    assert_eq!(kind("9223372036854775808"), AttributeType::Real);
    assert_eq!(kind("0.0e5"), AttributeType::Real);
    assert_eq!(kind("1e999"), AttributeType::Text);
    assert_eq!(kind("1e-999"), AttributeType::Text);
}

#[test]
fn a_time_that_a_database_would_refuse_or_round_stays_text() {
    let type_of = |text: &str| AttributeType::of(&format!("\"{text}\""));
    for text in [
        "2023-02-29",
        "0000-01-01",
        "0000-12-31T23:59:59-01:00",
        "20240501",
        "12:00:00",
        "2024-05-01T12:00",
        "2024-05-01T24:00:00Z",
        "2016-12-31T23:59:60Z",
        "2024-05-01T12:00:00.Z",
        "2024-05-01T12:00:00.1234567Z",
        "2024-05-01T12:00:00+16:00",
        "2024-05-01T12:00:00+0200",
        "2024-05-01T12:00:00Z, or later",
        "9999-12-31T23:59:59-01:00",
        "2024-05-01T12:00:0é",
    ] {
        assert_eq!(type_of(text), AttributeType::Text, "{text}");
    }

    assert_eq!(type_of("2024-02-29"), AttributeType::Date);
    assert_eq!(type_of("9999-12-31T23:59:59Z"), AttributeType::Instant);
    assert_eq!(type_of("2024-05-01T12:00:00-15:59"), AttributeType::Instant);
    assert_eq!(type_of("2024-05-01 12:00:00.5"), AttributeType::LocalTime);
}
