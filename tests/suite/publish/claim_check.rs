//! The claim check from end to end, with the defaults of the program and without downloaded data.

use geoclaim_tests::sample::{feature, lines};
use serde_json::json;
use sha2::{Digest as _, Sha256};

use crate::support::{Components, feature_ids, records::envelope_of, site::Site};

/// Returns a line from the south-west corner of the box `1,1,3,2` to its north-east corner.
fn diagonal(id: &str, segments: u32) -> String {
    let shares = (0..=segments).map(|step| f64::from(step) / f64::from(segments));
    let positions = Vec::from_iter(shares.map(|share| [1.0 + 2.0 * share, 1.0 + share]));
    let line = json!({"type": "LineString", "coordinates": positions});
    feature(id, &line.to_string())
}

#[test]
fn a_large_feature_has_a_small_envelope_and_reaches_the_areas_at_its_corners() {
    let Some(real) = Components::get() else {
        return;
    };
    let site = Site::with_bucket(&real, "claim-check");
    let large = diagonal("large", 70_000);
    let digest = String::from_iter(Sha256::digest(&large).iter().map(|it| format!("{it:02x}")));
    let input = lines(&[large, diagonal("small", 1)]);
    site.run(0, "publish - --create-topic", &input);

    let record = site.first_record("large");
    assert!(record.value.as_ref().unwrap().len() < 2_048);
    let stored = envelope_of(&record);
    let inline = envelope_of(&site.first_record("small"));
    assert_eq!(stored["body_sha256"], digest);
    assert!(inline["body_key"].is_null(), "{inline}");
    for envelope in [stored, inline] {
        let bbox: [f64; 4] = serde_json::from_value(envelope["bbox"].clone()).unwrap();
        assert_eq!(bbox, [1.0, 1.0, 3.0, 2.0]);
    }

    for (name, area) in [("south-west", "0,0,1,1"), ("north-east", "3,2,4,3")] {
        let copy = format!("{name}.gpkg");
        let consume = format!("consume -e --aoi={area} --group claim-check-{name} --sink {copy}");
        site.run(0, &consume, "");
        assert_eq!(feature_ids(&site.path(&copy)), ["large", "small"], "{name}");
    }
}
