use super::*;

const POINT: &str = r#"{"type":"Feature","id":"a","geometry":{"type":"Point","coordinates":[1,2]},"properties":{}}"#;

fn convert(record: &ForeignRecord<'_>) -> Result<ForeignEvent, String> {
    super::convert(record, &[], &InputNotes::default()).map_err(|why| why.to_string())
}

fn event(key: &str, value: &str) -> ForeignEvent {
    let value = Bytes::copy_from_slice(value.as_bytes());
    let record = ForeignRecord {
        key: Some(key.as_bytes()),
        value: Some(&value),
        headers: &[],
    };
    convert(&record).unwrap()
}

/// Returns the GeoJSON of an event.
fn body(event: &ForeignEvent) -> String {
    match &event.change {
        ForeignChange::Feature(feature) => String::from_utf8(feature.body.to_vec()).unwrap(),
        other => panic!("{other:?}"),
    }
}

fn deleted(id: &str) -> ForeignChange {
    ForeignChange::Deleted(id.into())
}

#[test]
fn geojson_is_passed_on_as_written() {
    assert_eq!(body(&event("", POINT)), POINT);
    assert_eq!(body(&event("", "no JSON")), "no JSON");
    let tombstone = |key: &str| {
        let record = ForeignRecord {
            key: Some(key.as_bytes()),
            value: None,
            headers: &[],
        };
        convert(&record).unwrap().change
    };
    assert_eq!(tombstone("a"), deleted("a"));
    assert_eq!(tombstone(r#"{"id":1}"#), ForeignChange::Nothing);
}

#[test]
fn cloud_events_have_a_feature_a_link_or_the_id_of_a_deleted_one() {
    let cloud = |kind: &str, data: &str| {
        format!(
            r#"{{"specversion":"1.0","id":"7","source":"s","type":"org.ogc.api.collection.item.{kind}","time":"2026-01-02T03:04:05Z","subject":"c","data":{data}}}"#
        )
    };
    let created = event("", &cloud("create", POINT));
    assert_eq!(body(&created), POINT);
    assert_eq!(created.id.as_deref(), Some("s 7"));
    assert_eq!(
        created.occurred_at,
        Timestamp::parse_rfc3339("2026-01-02T03:04:05Z")
    );
    // pygeoapi encodes the event twice.
    let twice = serde_json::to_string(&cloud("update", POINT)).unwrap();
    assert_eq!(body(&event("", &twice)), POINT);
    assert_eq!(event("", &cloud("delete", "\"a\"")).change, deleted("a"));
    let feature = ForeignChange::DeletedFeature(POINT.into(), Some("a".into()));
    assert_eq!(event("", &cloud("delete", POINT)).change, feature);
    assert_eq!(
        event("", &cloud("delete", r#"{"id":5}"#)).change,
        deleted("5")
    );
    let link = r#"{"type":"application/geo+json","rel":"item","href":"https://x/items/a"}"#;
    let expected = ForeignChange::Elsewhere(Pointer::to("https://x/items/a".into()));
    assert_eq!(event("", &cloud("create", link)).change, expected);
}

#[test]
fn cloud_events_can_have_their_attributes_in_headers() {
    let value = Bytes::from(POINT);
    let headers = [
        ("ce_specversion", "1.0"),
        ("ce_id", "7"),
        ("ce_type", "x.create"),
    ];
    let headers = headers.map(|(name, value)| (name.to_owned(), Some(Bytes::from(value))));
    let record = ForeignRecord {
        key: None,
        value: Some(&value),
        headers: &headers,
    };
    assert_eq!(body(&convert(&record).unwrap()), POINT);
}

#[test]
fn rows_of_debezium_become_features() {
    let row = r#"{"id":5,"name":"x","geom":{"wkb":"AQEAAAAAAAAAAADwPwAAAAAAAABA","srid":2056}}"#;
    let plain = |op: &str, before: &str, after: &str| {
        format!(
            r#"{{"before":{before},"after":{after},"op":"{op}","source":{{"db":"d","schema":"s","table":"t","txId":9,"lsn":77,"ts_ms":1000}}}}"#
        )
    };
    let key = r#"{"id":5}"#;
    for value in [
        plain("c", "null", row),
        format!(r#"{{"schema":{{}},"payload":{}}}"#, plain("u", "null", row)),
    ] {
        let event = event(key, &value);
        let expected = r#"{"type":"Feature","id":"5","geometry":{"type":"Point","coordinates":[1,2]},"properties":{"id":5,"name":"x"}}"#;
        assert_eq!(body(&event), expected);
        let ForeignChange::Feature(feature) = &event.change else {
            unreachable!()
        };
        assert_eq!(feature.crs, Some(Epsg(2056)));
        assert_eq!(
            (event.version, event.id.as_deref()),
            (Some(77), Some("d.s.t 9 77"))
        );
    }
    assert_eq!(event(key, &plain("d", row, "null")).change, deleted("5"));
    let partial = Bytes::from(plain("u", "null", r#"{"id":5,"geom":null}"#));
    let record = ForeignRecord {
        key: Some(key.as_bytes()),
        value: Some(&partial),
        headers: &[],
    };
    assert!(
        convert(&record)
            .unwrap_err()
            .contains("REPLICA IDENTITY FULL")
    );
    let number = r#"{"id":5,"height":{"scale":2,"value":"/2o="},"geom":null}"#;
    assert!(body(&event(key, &plain("c", "null", number))).contains(r#""height":-1.5"#));
    let composite =
        r#"{"schema":{},"payload":{"a":1,"b":"x","c":{"scale":0,"value":"BQ=="},"d":true}}"#;
    assert_eq!(
        event(composite, &plain("d", "null", "null")).change,
        deleted("1:x:5:true")
    );
    let nested = ForeignRecord {
        key: Some(br#"{"a":1,"b":{"c":2}}"#),
        value: Some(&Bytes::from(plain("d", "null", "null"))),
        headers: &[],
    };
    assert!(
        convert(&nested)
            .unwrap_err()
            .contains("column b of the key")
    );
}

#[test]
fn notifications_of_wis2_are_verified() {
    let message = |rel: &str, value: &str| {
        format!(
            r#"{{"type":"Feature","id":"u1","conformsTo":["http://wis.wmo.int/spec/wnm/1/conf/core","wis2-notification-message"],"geometry":null,"properties":{{"data_id":"d1","pubtime":"2026-01-02T03:04:05Z","integrity":{{"method":"sha512","value":"{value}"}},"content":{{"encoding":"base64","value":"aGVsbG8=","size":5}}}},"links":[{{"rel":"{rel}","href":"https://x"}}]}}"#
        )
    };
    // printf hello | openssl dgst -sha512 -binary | base64 -w0
    let digest =
        "m3HSJL1i83hdltRq0+o9czGb+8KJDKra4t/3JRlnPKcjI8PZm6XBHXx6zG4UuMXaDEZjR1wuXDre9G9zvN7AQw==";
    let good = event("", &message("canonical", digest));
    assert_eq!(body(&good), message("canonical", digest));
    assert_eq!(
        event("", &message("deletion", digest)).change,
        deleted("d1")
    );
    let wrong = Bytes::from(message("canonical", "eA=="));
    let record = ForeignRecord {
        key: None,
        value: Some(&wrong),
        headers: &[],
    };
    assert!(
        convert(&record)
            .unwrap_err()
            .contains("does not match its digest")
    );
}

#[test]
fn packed_content_of_wis2_is_whole_or_refused() {
    use base64::{Engine as _, prelude::BASE64_STANDARD};
    use std::io::Write as _;

    let message = |content: &str| {
        let mut packer = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        packer.write_all(content.as_bytes()).unwrap();
        let value = BASE64_STANDARD.encode(packer.finish().unwrap());
        format!(
            r#"{{"type":"Feature","conformsTo":["wis2-notification-message"],"geometry":null,"properties":{{"data_id":"d1","content":{{"encoding":"gzip","value":"{value}"}}}}}}"#
        )
    };
    let point_with_length = |length: usize| {
        let padding = " ".repeat(length - POINT.len());
        POINT.replacen('{', &format!("{{{padding}"), 1)
    };

    let longest = point_with_length(1 << 20);
    assert!(body(&event("", &message(&longest))) == longest);

    let too_long = Bytes::from(message(&point_with_length((1 << 20) + 1)));
    let record = ForeignRecord {
        key: None,
        value: Some(&too_long),
        headers: &[],
    };
    assert_eq!(
        convert(&record).unwrap_err(),
        "cannot unpack the content: it has more than 1048576 bytes"
    );
}

#[test]
fn claim_checks_of_other_libraries_are_found() {
    let digest = "2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824";
    let kaf_s3 = format!(
        r#"{{"s3_bucket": "b", "s3_key": "k/1", "etag": null, "sha256": "{digest}", "compression": null}}"#
    );
    let kafscale =
        format!(r#"{{"kfs_lfs":1,"bucket":"b","key":"k/1","size":5,"sha256":"{digest}"}}"#);
    let aws = r#"["software.amazon.payloadoffloading.PayloadS3Pointer",{"s3BucketName":"b","s3Key":"k/1"}]"#;
    for value in [&*kafscale, &kaf_s3, aws, "\u{1}s3://b/k/1"] {
        let ForeignChange::Elsewhere(pointer) = event("", value).change else {
            panic!("{value}")
        };
        assert_eq!(pointer.url, "s3://b/k/1");
        assert_eq!(pointer.sha256.is_some(), value.contains(digest));
    }
    assert_eq!(
        body(&event("", &format!("\0{POINT}"))),
        POINT,
        "inline, with a flag"
    );
    assert_eq!(
        body(&event("", &format!("\0\0\0\0\u{7}{POINT}"))),
        POINT,
        "with the id of a JSON Schema"
    );
}

#[test]
fn only_allowed_folders_are_fetched() {
    let is_within = |url: &str, allowed: &str| Pointer::to(url.into()).is_within(allowed);
    for (url, allowed) in [
        ("s3://b/x/1", "s3://b/"),
        ("s3://b/x/1", "s3://b/x"),
        (
            "https://a.example/items/1?f=json",
            "https://a.example:443/items/",
        ),
        ("file:///data/1", "file:///data"),
    ] {
        assert!(is_within(url, allowed), "{url} {allowed}");
    }
    for (url, allowed) in [
        ("s3://b2/x", "s3://b"),
        ("s3://b/xy/1", "s3://b/x"),
        ("s3://b/x/../y/1", "s3://b/x/"),
        ("s3://b/x/%2e%2e/y/1", "s3://b/x/"),
        (
            "https://a.example/items/..%2f..%2fadmin",
            "https://a.example/items/",
        ),
        ("https://a.example.evil/1", "https://a.example"),
        ("https://a.example@evil/1", "https://a.example"),
        ("https://a.example:8443/1", "https://a.example"),
        ("http://a.example/1", "https://a.example"),
        ("/etc/passwd", "file:///"),
    ] {
        assert!(!is_within(url, allowed), "{url} {allowed}");
    }
}

#[test]
fn a_first_geometry_that_is_null_is_not_replaced_by_the_second() {
    let column =
        |name| serde_json::json!({"field": name, "name": "io.debezium.data.geometry.Geometry"});
    let value = serde_json::json!({
        "schema": {"fields": [{"field": "after", "fields": [column("a"), column("b")]}]},
        "payload": {"op": "c", "after": {"a": null, "b": {"wkb": "AQEAAAAAAAAAAADwPwAAAAAAAABA"}}},
    });
    let feature = body(&event(r#"{"id":1}"#, &value.to_string()));
    assert!(
        feature.contains(r#""geometry":null,"properties":{"b":"#),
        "{feature}"
    );
}

#[test]
fn the_insertion_for_a_changed_key_can_lack_a_large_column() {
    let old_key = [("__debezium.oldkey".to_owned(), Some(Bytes::from("1")))];
    let problem = |row: &str, headers: &[Header]| {
        let value = Bytes::from(format!(r#"{{"op":"c","after":{row}}}"#));
        let record = ForeignRecord {
            key: Some(br#"{"id":2}"#),
            value: Some(&value),
            headers,
        };
        convert(&record).err().unwrap_or_default()
    };
    assert_eq!(problem(r#"{"geom":null}"#, &[]), "");
    assert!(problem(r#"{"geom":null}"#, &old_key).contains("with the geometry"));
    assert!(problem(r#"{"note":"__debezium_unavailable_value"}"#, &[]).contains("column note"));
}
