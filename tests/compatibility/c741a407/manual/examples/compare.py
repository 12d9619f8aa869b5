"""compare.py SCHEDULER DATASET_URL KEY INPUT_FOLDER WORK_FOLDER"""

import hashlib
import sys
import tempfile
from pathlib import Path

import dask.dataframe as dd
import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
from distributed import Client

import geoclaim


def exact_values(array):
    """Floats and times count by their bits: null, NaN, 0.0 and -0.0 all differ."""
    if pa.types.is_floating(array.type) or pa.types.is_temporal(array.type):
        array = array.view(pa.binary(array.type.bit_width // 8))
    return array.to_pylist()


def digests(table):
    """Returns the id of each row, and a digest of its values and its geometry."""
    rows = (row for batch in table.to_batches(10_000) for row in zip(*map(exact_values, batch.columns)))
    found = [hashlib.blake2b(repr(row).encode(), digest_size=16).hexdigest() for row in rows]
    return pd.DataFrame({"id": table.column(0).to_pylist(), "digest": found}, dtype="string")


def released(partition):
    return digests(partition.to_arrow())


def delivered(file, key, schema):
    """Reads a file through a scratch dataset, so that its types and its WKB have the form of a release."""
    with tempfile.TemporaryDirectory() as folder:
        scratch = geoclaim.connect(store=folder, dataset="scratch", progress=False)
        scratch.push(file, id=key)
        table = scratch.read(to_crs="source").to_arrow()
    if not table.schema.remove_metadata().equals(schema.remove_metadata(), check_metadata=True):
        raise ValueError(f"{file} has other columns, types or another CRS than the release; push the whole table")
    return digests(table).assign(file=file).astype("string")


def write(differing, key, work):
    """Writes the upserts of each file, and the deleted ids. A repeated task overwrites its own files."""
    for file, rows in differing.groupby("file"):
        ids = pa.array(rows["id"].tolist(), pa.string())
        if file:
            table = pq.ParquetFile(file).read()
            upserts = table.filter(pc.is_in(table[key].cast(pa.string()), ids))
            pq.write_table(upserts, work / f"upserts-{Path(file).name}")
        else:
            pq.write_table(pa.table({key: ids}), work / "deleted.parquet")
    return pd.Series([len(differing)])


def push_difference(dataset, key, folder, work):
    counts = {str(file): pq.read_metadata(file).num_rows for file in sorted(folder.glob("*.parquet"))}
    files = [file for file, count in counts.items() if count]
    partitions = dataset.partitions(to_crs="source")
    meta = {"id": "string", "digest": "string"}
    old = dd.from_map(released, partitions, meta=meta)
    new = dd.from_map(delivered, files, args=[key, partitions[0].schema], meta={**meta, "file": "string"})
    both = new.merge(old, on="id", how="outer", suffixes=("", "_old"), broadcast=False).fillna("")
    differing = both[both["digest"] != both["digest_old"]]
    with tempfile.TemporaryDirectory(dir=work) as name:
        changes = Path(name)
        differing.shuffle("file").map_partitions(write, key, changes, meta=(None, "int64")).compute()
        return dataset.push(
            sorted(changes.glob("upserts-*")),
            changes=True,
            deleted=sorted(changes.glob("deleted.parquet")),
            parent=partitions[0].release,
            expect_features=sum(counts.values()),
        )


if __name__ == "__main__":
    scheduler, url, key, folder, work = sys.argv[1:]
    with Client(scheduler):
        print(push_difference(geoclaim.connect(url), key, Path(folder).resolve(), Path(work).resolve()))
