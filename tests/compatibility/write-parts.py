"""Writes tables of two files each into a folder, and pushes them with a program: write-parts.py PROGRAM FOLDER."""

import subprocess
import sys
from datetime import date, datetime
from decimal import Decimal
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet

HEADER = "id,zip,size,day,seen,open,wkt\n"
ROWS = [
    "1,10115,1,2024-05-01,2024-05-01T12:00:00+02:00,true,POINT (8 47)\n"
    '2,80331,2,,2024-05-01T12:00:00.5Z,,"CIRCULARSTRING (8 47, 8.1 47.1, 8.2 47)"\n',
    '3,01067,2.50,2024-05-02,,FALSE,"POLYGON ((8 47, 9 47, 9 48, 8 47))"\n4,,1e-7,,,,POINT EMPTY\n',
]
NESTED = [
    {"id": 1, "tags": [], "owner": {"name": None}, "seen": date(2024, 5, 1), "price": Decimal("1.5")},
    {"id": 2, "tags": ["a"], "owner": {"name": "b"}, "seen": datetime(2024, 5, 1, 12), "price": Decimal("0.125")},
]

program, folder = Path(sys.argv[1]).resolve(), Path(sys.argv[2])
folder.mkdir()
for number, (rows, nested) in enumerate(zip(ROWS, NESTED, strict=True)):
    (folder / f"keyed-{number}.csv").write_text(HEADER + rows)
    (folder / f"content-{number}.csv").write_text(HEADER.replace("id", "nr") + rows)
    pyarrow.parquet.write_table(pa.Table.from_pylist([nested]), folder / f"nested-{number}.parquet")
for name, options in {"keyed": [], "content": ["--id=content"], "nested": []}.items():
    subprocess.run([program, "push", f"{name}-*", "--store=store", f"--dataset={name}", *options], cwd=folder, check=True)
