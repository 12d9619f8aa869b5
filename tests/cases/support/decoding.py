"""Decodes a file of a store with outside tools. Its first bytes decide how, because a killed writer leaves other names."""

import contextlib
import gzip
import html
import io
import json
import sqlite3
import struct
import urllib.parse
import zipfile

import pyarrow as pa
import pyarrow.parquet
import zstandard


def decoded(content):
    """Returns the bytes of a file, followed by all that they encode."""
    reader = next((it for start, it in READERS.items() if content.startswith(start)), read_text)
    return b"\n".join([content, *flattened(reader(content))])


def flattened(value):
    if isinstance(value, dict):
        value = list(value.items())
    if isinstance(value, list | tuple):
        for it in value:
            yield from flattened(it)
    elif isinstance(value, bytes):
        yield value
    elif isinstance(value, float):
        yield struct.pack("<d", value)
    else:
        yield str(value).encode(errors="replace")


def read_parquet(content):
    file = pyarrow.parquet.ParquetFile(pa.BufferReader(content))
    return [file.metadata.metadata, file.read(use_threads=False).to_pydict()]


def read_zstd(content):
    return decoded(zstandard.ZstdDecompressor().stream_reader(content, read_across_frames=True).read())


def read_gzip(content):
    return decoded(gzip.decompress(content))


def read_zip(content):
    with zipfile.ZipFile(io.BytesIO(content)) as archive:
        return [decoded(archive.read(it)) for it in archive.namelist()]


def read_sqlite(content):
    with contextlib.closing(sqlite3.connect(":memory:")) as database:
        # A database in memory cannot have a write-ahead log, which these two bytes ask for.
        database.deserialize(content[:18] + b"\1\1" + content[20:])
        names = database.execute("SELECT name FROM sqlite_master WHERE type = 'table'").fetchall()
        return [database.execute(f'SELECT * FROM "{name}"').fetchall() for [name] in names]


def read_text(content):
    text = content.decode(errors="replace")
    with contextlib.suppress(ValueError):
        return json.loads(text)
    return urllib.parse.unquote(html.unescape(text))


READERS = {
    b"PAR1": read_parquet,
    b"\x28\xb5\x2f\xfd": read_zstd,
    b"\x1f\x8b\x08": read_gzip,
    b"PK\x03\x04": read_zip,
    b"SQLite format 3\0": read_sqlite,
}
