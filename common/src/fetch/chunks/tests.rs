use std::sync::Arc;

use geoclaim_geometry::{
    extent::{MeasureOptions, measure_in_chunks},
    geojson::ScanOptions,
};
use object_store::memory::InMemory;

use super::*;
use crate::{Body, Encoding, Spool, body::StoredForm, encoding::LEVEL, key};

/// Area that meets a small part of the body.
const AREA: [[f64; 4]; 1] = [[40.0, -5.0, 60.0, 5.0]];

/// Returns a ring of 40,000 corners around the origin, stored with a chunk table. Its radius is
/// below 51 degrees.
fn body(shift: f64) -> Body {
    let ring: Vec<String> = (0..=40_000_u32)
        .map(|index| {
            let angle = std::f64::consts::TAU * f64::from(index % 40_000) / 40_000.0;
            format!(
                "[{:.6},{:.6}]",
                shift + 50.0 * angle.cos(),
                50.0 * angle.sin()
            )
        })
        .collect();
    let text = format!(
        r#"{{"type":"Polygon","coordinates":[[{}]]}}"#,
        ring.join(",")
    );

    let (extent, _) =
        geoclaim_geometry::extent::measure(text.as_bytes(), &MeasureOptions::default()).unwrap();
    let (_, _, chunks) =
        measure_in_chunks(text.as_bytes(), &MeasureOptions::default(), 1 << 14).unwrap();
    let digest = Digest::of(text.as_bytes());
    let table = ChunkTable::new(text.as_bytes(), digest, &extent, chunks.unwrap()).unwrap();
    assert_eq!(
        ChunkTable::of_body(text.as_bytes(), &extent, &ScanOptions::default()),
        None
    );

    let body = Body::new(text.into());
    body.compressed_in_chunks(&table, LEVEL, &Spool::default())
        .unwrap()
}

/// Reads the part of a stored object in the area.
async fn read(claim: ClaimCheck, object: &[u8]) -> Result<Option<Bytes>, Fault> {
    let store: Store = Arc::new(InMemory::new());
    store
        .put(&claim.key(), object.to_vec().into())
        .await
        .unwrap();
    let reader = ChunkReader::open(&store, claim).await?;
    let body = reader.read(&AREA, u64::MAX).await?;
    Ok(body.map(|body| body.text))
}

#[tokio::test]
async fn a_part_is_verified_whatever_was_changed_in_the_store() {
    let body = body(0.0);
    let claim = body.claim();
    let object = body.stored();
    let part = read(claim, object).await.unwrap().unwrap();
    assert!(part.len() < body.bytes().len() / 4);
    let mut refused = 0;
    for bit in (0..8 * object.len()).step_by(997) {
        let mut damaged = object.to_vec();
        damaged[bit / 8] ^= 1 << (bit % 8);
        match read(claim, &damaged).await {
            // Chunks that are not needed are not read.
            Ok(same) => assert_eq!(same.as_ref(), Some(&part), "bit {bit}"),
            Err(_) => refused += 1,
        }
    }
    assert!(refused > 100, "{refused}");
}

#[tokio::test]
async fn other_objects_and_wrong_envelopes_are_refused() {
    let other = body(1.0);
    let body = body(0.0);
    let claim = body.claim();
    let object = body.stored();
    let end = claim.encoded.unwrap().chunks.unwrap().length as usize;
    let (frames, table) = object.split_at(object.len() - end);
    let other_frames = &other.stored()[..other.stored().len() - end];

    for object in [
        other.stored().to_vec(),
        object[..object.len() - 1].to_vec(),
        object[..end].to_vec(),
        [frames, &table[..end - 1]].concat(),
        // The table of this body after the frames of another one.
        [other_frames, table].concat(),
        Vec::new(),
    ] {
        assert!(read(claim, &object).await.is_err());
    }

    let with_table = |change: fn(&mut crate::chunk_table::ChunkTableCheck)| {
        let mut stored = claim.encoded.unwrap();
        stored.chunks.iter_mut().for_each(change);
        ClaimCheck {
            encoded: Some(stored),
            ..claim
        }
    };
    let claims = [
        with_table(|check| check.length = 0),
        with_table(|check| check.length = 1 << 63),
        with_table(|check| check.length += 1),
        with_table(|check| check.digest = Digest::of(b"")),
        ClaimCheck {
            length: claim.length + 1,
            ..claim
        },
        ClaimCheck {
            encoded: None,
            ..claim
        },
    ];
    for wrong in claims {
        assert!(read(wrong, object).await.is_err(), "{wrong:?}");
    }
}

#[tokio::test]
async fn an_object_that_was_compressed_again_is_read() {
    let body = body(0.0);
    let claim = body.claim();
    let part = read(claim, body.stored()).await.unwrap();
    let end = body.stored().len() - claim.encoded.unwrap().chunks.unwrap().length as usize;
    let (table, _) = FrameRanges::read(&body.stored()[end..]).unwrap();
    let table = ChunkTable::decode(table).unwrap();
    let again = Body::new(body.bytes().clone());
    let again = again
        .compressed_in_chunks(&table, 9, &Spool::default())
        .unwrap();
    assert_ne!(again.stored().len(), body.stored().len());
    assert_eq!(read(claim, again.stored()).await.unwrap(), part);
    assert_eq!(
        key::encoded(&claim.digest, Encoding::Zstd),
        again.claim().key()
    );
    let stored: StoredForm = again.claim().encoded.unwrap();
    assert_eq!(stored.chunks, claim.encoded.unwrap().chunks);
}

#[test]
fn ranges_are_joined_over_the_smallest_gaps() {
    let ranges = [
        0..1,
        1..2,
        5..6,
        7..8,
        20..21,
        30..31,
        40..41,
        50..51,
        60..61,
    ];
    let joined = join_ranges(ranges.into_iter());
    assert_eq!(joined, [0..8, 20..21, 30..31, 40..41, 50..51, 60..61]);
    assert!(join_ranges([].into_iter()).is_empty());
}
