use std::{collections::HashMap, thread};

use geoclaim_geometry::extent::{MeasureOptions, measure_in_chunks};
use parking_lot::Mutex;

use super::{
    object::{compress_each, write_frames},
    *,
};
use crate::encoding::{BodyDecoder, LEVEL};

/// Returns a polygon with `corners` corners on a circle, as a feature.
fn body(corners: u32) -> String {
    let ring: Vec<String> = (0..=corners)
        .map(|index| {
            let angle = std::f64::consts::TAU * f64::from(index % corners) / f64::from(corners);
            format!("[{:.6},{:.6}]", 50.0 * angle.cos(), 50.0 * angle.sin())
        })
        .collect();
    format!(
        r#"{{"type":"Feature","id":"f","properties":{{}},"geometry":{{"type":"Polygon","coordinates":[[{}]]}}}}"#,
        ring.join(",")
    )
}

fn table(body: &[u8]) -> ChunkTable {
    let (extent, _, chunks) =
        measure_in_chunks(body, &MeasureOptions::default(), CHUNK_BYTES).unwrap();
    ChunkTable::new(body, Digest::of(body), &extent, chunks.unwrap()).unwrap()
}

#[test]
fn an_object_has_the_body_and_a_table_of_its_chunks() {
    let body = body(20_000);
    let body = body.as_bytes();
    let table = table(body);
    assert_eq!(table.chunks.len(), body.len() / CHUNK_BYTES + 1);
    let mut object = Vec::new();
    let check = write_object(&mut object, body, &table, LEVEL).unwrap();

    let mut decoder = BodyDecoder::new(Vec::new()).unwrap();
    decoder.take(&object).unwrap();
    let (text, ended) = decoder.end();
    ended.unwrap();
    assert_eq!(text, body, "every decoder must read the whole body");

    let end = &object[object.len() - check.length as usize..];
    let (encoded, frames) = FrameRanges::read(end).unwrap();
    assert_eq!(Digest::of(encoded), check.digest);
    assert_eq!(ChunkTable::decode(encoded), Some(table.clone()));
    assert_eq!(frames.0.len(), table.chunks.len() + 2);
    let [.., frame, _] = &frames.0[..] else {
        unreachable!()
    };
    let chunk = zstd::bulk::decompress(&object[frame.start as usize..frame.end as usize], 1 << 20);
    assert_eq!(Digest::of(&chunk.unwrap()), *table.digests.last().unwrap());
}

#[test]
fn two_threads_share_the_chunks_of_a_large_body_and_write_the_frames_of_one() {
    let body = body(1_330_000);
    let body = body.as_bytes();
    assert!(body.len() > 29_000_000);
    let table = table(body);
    let chunks: Vec<_> = table.ranges().map(|range| &body[range]).collect();
    let digests: Vec<_> = chunks.iter().copied().map(Digest::of).collect();
    assert!(table.digests == digests, "each chunk must have its digest");
    let expected = compress_each(&chunks, COORDINATES_LEVEL).unwrap().concat();

    for threads in [2, 7] {
        let counts = Mutex::new(HashMap::new());
        let mut frames = Vec::new();
        write_frames(&mut frames, &chunks, threads, |portion| {
            *counts.lock().entry(thread::current().id()).or_insert(0) += portion.len();
            compress_each(portion, COORDINATES_LEVEL)
        })
        .unwrap();
        assert!(frames == expected, "{threads} threads write other bytes");

        // The caller has a portion in each round, and the other threads in one.
        let callers_chunks = counts.lock()[&thread::current().id()];
        let share = callers_chunks as f64 / chunks.len() as f64;
        assert!((0.8..=1.2).contains(&(share * threads as f64)), "{share}");
    }
}

#[test]
fn a_damaged_table_is_refused_or_has_another_digest() {
    let body = body(20_000);
    let table = table(body.as_bytes());
    let bytes = table.encode();
    assert_eq!(ChunkTable::decode(&bytes[..bytes.len() - 1]), None);
    assert_eq!(ChunkTable::decode(&[&bytes[..], b" "].concat()), None);
    assert_eq!(ChunkTable::decode(b""), None);
    for bit in (0..8 * bytes.len()).step_by(61) {
        let mut damaged = bytes.clone();
        damaged[bit / 8] ^= 1 << (bit % 8);
        // Must not panic.
        let _ = ChunkTable::decode(&damaged);
        let _ = FrameRanges::read(&damaged);
    }
    let mut shorter = table.clone();
    shorter.vertex_count -= 1;
    assert_eq!(ChunkTable::decode(&shorter.encode()), None);
}
