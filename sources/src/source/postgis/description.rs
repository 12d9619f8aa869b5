//! Reads what explains a table of PostgreSQL: its comments, the labels of its enums, and what QGIS has stored.

use geoclaim_common::{Fault, postgres::fault_of, values::parse_time};
use geoclaim_table::description::{
    About, ColumnDescription, DomainRule, LayerStyle, MetadataDocument, TableDescription,
    ValueDomain,
};
use serde_json::Value;
use tokio_postgres::{Client, Row};

const COMMENTS: &str = "SELECT coalesce(obj_description(c.oid, 'pg_class'), ''), coalesce(obj_description(n.oid, 'pg_namespace'), ''),
    nspname::text, relname::text
  FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE c.oid = $1";

const COLUMNS: &str = "SELECT attname::text, coalesce(col_description(attrelid, attnum), ''), typname::text,
    coalesce(obj_description(atttypid, 'pg_type'), ''),
    ARRAY(SELECT enumlabel::text FROM pg_enum WHERE enumtypid = atttypid ORDER BY enumsortorder)
  FROM pg_attribute JOIN pg_type ON pg_type.oid = atttypid WHERE attrelid = $1 AND attnum > 0 AND NOT attisdropped";

/// Tables with the name `$1`, in the schema `$2` or where QGIS looks, and whether the role may read them.
const OF_QGIS: &str = "SELECT format('%I.%I', nspname, relname), has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT')
  FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
  WHERE relname = $1::text AND (nspname IN ('public', $2::text) OR pg_table_is_visible(c.oid)) ORDER BY pg_table_is_visible(c.oid), nspname";

/// Returns as JSON the rows about a relation in the QGIS tables called `name`, whose columns depend
/// on the version of QGIS. Adds those tables that the role may not read to `unreadable`.
async fn rows_of_qgis(
    client: &Client,
    name: &str,
    [schema, table]: [&str; 2],
    unreadable: &mut Vec<String>,
) -> Result<Vec<Value>, Fault> {
    let candidates = client
        .query(OF_QGIS, &[&name, &schema])
        .await
        .map_err(fault_of)?;

    let mut values = Vec::new();
    for candidate in candidates {
        // Null stands for a table that was dropped meanwhile.
        let Some(is_readable) = candidate.get::<_, Option<bool>>(1) else {
            continue;
        };
        if !is_readable {
            unreadable.push(candidate.get(0));
            continue;
        }

        let query = format!(
            "SELECT to_jsonb(t)::text FROM {} t WHERE (f_table_schema, f_table_name) = ($1::text, $2::text) ORDER BY 1",
            candidate.get::<_, &str>(0)
        );
        let rows = client
            .query(&query, &[&schema, &table])
            .await
            .map_err(fault_of)?;
        values.extend(
            rows.iter()
                .filter_map(|row| serde_json::from_str::<Value>(row.get(0)).ok()),
        );
    }
    Ok(values)
}

fn text(row: &Value, column: &str) -> String {
    row[column].as_str().unwrap_or_default().to_owned()
}

/// Describes the column in a row of [`COLUMNS`].
fn column_of(row: &Row) -> ColumnDescription {
    let labels: Vec<String> = row.get(4);
    let rules: Vec<_> = labels
        .into_iter()
        .map(|label| DomainRule {
            kind: "enum".to_owned(),
            value: Some(label.clone()),
            label: Some(label),
            ..DomainRule::default()
        })
        .collect();

    ColumnDescription {
        comment: row.get(1),
        domain: (!rules.is_empty()).then(|| ValueDomain {
            name: row.get(2),
            description: row.get(3),
            rules,
        }),
        ..ColumnDescription::default()
    }
}

/// Reads the comments, the enum labels, and the QGIS styles and metadata of the relation with an
/// OID. With `with_schema`, the comment of its schema describes the dataset.
pub(super) async fn read(
    client: &Client,
    oid: u32,
    with_schema: bool,
) -> Result<TableDescription, Fault> {
    let row = client
        .query_opt(COMMENTS, &[&oid])
        .await
        .map_err(fault_of)?
        .ok_or_else(|| {
            Fault::unavailable(message!(
                "another session has replaced its table; hint: try again"
            ))
        })?;
    let names = [row.get(2), row.get(3)];
    let mut description = TableDescription {
        about: About::of_comment(row.get(0)),
        ..TableDescription::default()
    };
    // PostgreSQL itself gives the schema `public` this comment.
    if with_schema && row.get::<_, &str>(1) != "standard public schema" {
        description.state(true, &About::of_comment(row.get(1)));
    }

    for row in client.query(COLUMNS, &[&oid]).await.map_err(fault_of)? {
        let column = column_of(&row);
        if column != ColumnDescription::default() {
            description.columns.insert(row.get(0), column);
        }
    }

    let mut styles = Vec::new();
    for row in rows_of_qgis(client, "layer_styles", names, &mut description.unreadable).await? {
        let style = LayerStyle {
            name: text(&row, "stylename"),
            description: text(&row, "description"),
            is_default: row["useasdefault"] == true,
            qml: text(&row, "styleqml"),
            sld: text(&row, "stylesld"),
        };
        let time = parse_time(&text(&row, "update_time"));
        styles.push((style, time.and_then(|time| time.instant())));
    }
    description.styles = LayerStyle::with_one_default(styles);

    let metadata = rows_of_qgis(
        client,
        "qgis_layer_metadata",
        names,
        &mut description.unreadable,
    )
    .await?
    .pop();
    let document = metadata.map(|row| MetadataDocument::of_qgis(text(&row, "qmd")));
    description.documents.extend(document);
    Ok(description)
}
