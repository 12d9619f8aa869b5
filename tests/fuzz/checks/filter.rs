//! Parses the first line as a filter, and evaluates it on the rest as properties. The laws of SQL's logic must hold.

use geoclaim_common::{
    FeatureFilter,
    schema::{ColumnType, SchemaColumn},
    values::Column,
};
use geoclaim_table::{HeadBuilder, JsonColumns, RowHead};

/// Runs the check on one input.
pub fn check(input: &[u8]) {
    let input = String::from_utf8_lossy(input);
    let (text, properties) = input.split_once('\n').unwrap_or((&input, "{}"));
    let Ok(filter) = text.parse::<FeatureFilter>() else {
        return;
    };
    let is_true = filter.matches("7", properties).ok();
    let kinds = [
        ("n", ColumnType::Int64),
        ("s", ColumnType::Text),
        ("d", ColumnType::Date),
        ("j", ColumnType::Json),
    ];
    if let Ok(checked) = filter.for_table(
        &kinds.map(|(name, kind)| SchemaColumn::new(name, kind)),
        &[],
        Default::default(),
    ) {
        // With the types of its columns, a filter gives the same for a feature and for its row.
        let columns = kinds.map(|(name, kind)| Column::new(name, kind.usual()));
        let mut cells = JsonColumns::new(&columns, Default::default());
        if serde_json::from_str::<serde_json::Value>(properties).is_ok()
            && cells.push(Some(properties)).is_ok()
        {
            let mut heads = HeadBuilder::default();
            heads.push(RowHead {
                id: "7",
                ..RowHead::default()
            });
            let row = heads.finish(columns.clone().into(), cells.finish());
            assert_eq!(
                checked.matches_feature("7", properties, false).ok(),
                checked.matches_row(&row, 0).ok()
            );
        }
    }
    // The parentheses can exceed the limit of depth.
    let truth = |text: String| {
        text.parse::<FeatureFilter>()
            .ok()?
            .matches("7", properties)
            .ok()
    };
    assert!(truth(format!("NOT NOT ({text})")).is_none_or(|truth| Some(truth) == is_true));
    assert_ne!(truth(format!("({text}) AND NOT ({text})")), Some(true));
}
