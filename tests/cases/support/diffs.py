"""Reads the files of `diff`."""

import json
import re
from pathlib import Path

FIELD = re.compile(r'(?:"((?:[^"]|"")*)"|([^",\n]*))([,\n])')


def csv_records(path: str) -> list[dict[str, str | None]]:
    """Returns the records of a CSV file. Unlike the module `csv`, it tells an empty field, which is null, from `""`."""
    records: list[list[str | None]] = [[]]
    for match in FIELD.finditer(Path(path).read_bytes().decode()):
        quoted, bare, end = match.groups()
        records[-1].append((bare or None) if quoted is None else quoted.replace('""', '"'))
        if end == "\n":
            records.append([])
    header, *rows, _ = records
    return [dict(zip(map(str, header), row, strict=True)) for row in rows]


def neighbours(path: str) -> list[list[float]]:
    """Returns the bounding boxes of the unchanged features on a map."""
    [lines] = re.findall(r'id="neighbours">(.*?)</script>', Path(path).read_text("utf-8"), re.DOTALL)
    return [json.loads(line)[0] for line in lines.splitlines()]
