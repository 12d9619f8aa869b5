"""Writes the buildings that `inputs.py` changes in a night, one of each hundred: upserts.py BUILDINGS FILE."""

import sys

import numpy as np
import pyarrow.parquet as pq


def main(path: str, output: str) -> None:
    buildings = pq.ParquetFile(path)
    first = 0
    with pq.ParquetWriter(output, buildings.schema_arrow) as file:
        for batch in buildings.iter_batches(500_000):
            file.write_batch(batch.take(np.arange(-first % 100, len(batch), 100)))
            first += len(batch)


if __name__ == "__main__":
    main(*sys.argv[1:])
