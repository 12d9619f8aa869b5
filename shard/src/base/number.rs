//! Numbers that stand for bytes in snapshots and sinks.

use geoclaim_common::Digest;

/// Returns a number that stands for these bytes. Snapshots and sinks store such numbers.
pub fn number_of(bytes: &[u8]) -> i64 {
    i64::from_le_bytes(shortened(Digest::of(bytes)))
}

/// Returns the first eight bytes of a digest.
pub fn shortened(digest: Digest) -> [u8; 8] {
    let [a, b, c, d, e, f, g, h, ..] = *digest.as_bytes();
    [a, b, c, d, e, f, g, h]
}
