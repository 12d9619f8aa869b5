"""Reads the part of a compressed body that lies in a box, and prints its reduced GeoJSON.

Usage: chunks.py FILE CHUNKS_BYTES CHUNKS_SHA256 WEST SOUTH EAST NORTH

FILE is the stored object. Each call of `read` stands for one range request to a store. The other values come
from the envelope. docs/concepts/partial-fetch.md describes the format."""

import hashlib, struct, sys
from itertools import accumulate

import zstandard

# Text that moves from one line or ring to the next, and from one polygon to the next.
NEXT_RING, NEXT_POLYGON, NEXT_HOLE = b"],[", b"]],[[", b"]],[[],["
MULTI_POLYGON = 5


def verified(text, digest):
    assert hashlib.sha256(text).digest() == digest, "wrong SHA-256"
    return text


def part(read, size, length, digest, box):
    end = read(size - length, size)
    table_length = struct.unpack_from("<I", end, 4)[0]
    table = verified(end[8 : 8 + table_length], digest)
    frames = [0, *accumulate(stored for stored, _ in struct.iter_unpack("<II", end[16 + table_length : -9]))]

    def frame(number, digest):
        return verified(zstandard.decompress(read(frames[number], frames[number + 1])), digest)

    count, before, before_digest, after, after_digest = struct.unpack_from("<IQ32sQ32s", table, 92)
    chunks = list(struct.iter_unpack("<4I4f4d32s", table[176 : 176 + 96 * count]))
    texts = table[176 + 96 * count :]
    body = texts[:before] if before <= 4096 else frame(0, before_digest)
    for number, (_, _, polygon, ring, w, s, e, n, *ends, chunk_digest) in enumerate(chunks):
        if not (e < box[0] or w > box[2] or n < box[1] or s > box[3]):
            body += frame(number + 1, chunk_digest)
            continue
        line_end, last = ends[:2], ends[2:]
        position = lambda at: b"[%s,%s]" % tuple(repr(number).encode() for number in at)
        body += position(line_end) if line_end[0] == line_end[0] else b""
        if number + 1 < count:
            polygon_after, ring_after = chunks[number + 1][2:4]
            if table[88] == MULTI_POLYGON and polygon_after != polygon:
                body += NEXT_HOLE if ring_after else NEXT_POLYGON
            elif (polygon_after, ring_after) != (polygon, ring):
                body += NEXT_RING
        body += position(last) + b"," if last[0] == last[0] else b""
    return body + (texts[len(texts) - after :] if after <= 4096 else frame(count + 1, after_digest))


if __name__ == "__main__":
    with open(sys.argv[1], "rb") as file:
        read = lambda start, end: file.seek(start) * 0 or file.read(end - start)
        size, box = file.seek(0, 2), [float(side) for side in sys.argv[4:8]]
        sys.stdout.buffer.write(part(read, size, int(sys.argv[2]), bytes.fromhex(sys.argv[3]), box))
