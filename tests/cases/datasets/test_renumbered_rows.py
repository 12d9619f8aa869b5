"""A user's own values stay with their features when an export numbers the rows of a GeoPackage anew."""

import contextlib
import json
import sqlite3
import struct
from pathlib import Path

import shapely

from test_own_values import PLACE, annotate, counts, noted

TABLES = """
    CREATE TABLE gpkg_spatial_ref_sys (srs_name, srs_id, organization, organization_coordsys_id, definition);
    INSERT INTO gpkg_spatial_ref_sys VALUES ('WGS 84', 4326, 'EPSG', 4326, 'undefined');
    CREATE TABLE gpkg_contents (table_name, data_type, identifier, description, srs_id);
    INSERT INTO gpkg_contents VALUES ('parcels', 'features', 'parcels', '', 4326);
    CREATE TABLE gpkg_geometry_columns (table_name, column_name, geometry_type_name, srs_id, z, m);
    INSERT INTO gpkg_geometry_columns VALUES ('parcels', 'geom', 'POINT', 4326, 0, 0);
    CREATE TABLE parcels (fid INTEGER PRIMARY KEY, name TEXT, size INTEGER, geom POINT);
"""


def export(program, names: str, size: int = 1, north: int = 47, *options: str) -> None:
    Path("export.gpkg").unlink(missing_ok=True)
    header = b"GP\0\1" + struct.pack("<i", 4326)
    rows = [(it, size, header + shapely.Point(ord(it), north).wkb) for it in names]
    with contextlib.closing(sqlite3.connect("export.gpkg")) as file, file:
        file.executescript(TABLES)
        file.executemany("INSERT INTO parcels VALUES (NULL, ?, ?, ?)", rows)
    program.push("export.gpkg", *PLACE, "--max-delete=100%", *options)


def test_notes_follow_their_features_and_outlast_edits(program, copy):
    export(program, "abcdef")
    program.pull(copy, *PLACE)
    annotate(copy)
    for names, size, north, expected in [
        ("abcde", 1, 48, [1, 0, 0]),
        ("abcdef", 1, 47, [0, 1, 0]),
        ("acdef", 1, 47, [1, 0, 0]),
        ("xyacdef", 2, 47, [0, 0, 0]),
        ("fedcba", 3, 47, [0, 1, 0]),
        ("fedcb", 3, 47, [1, 0, 0]),
        ("zbcdef", 3, 48, [0, 0, 0]),
    ]:
        export(program, names, size, north)
        report = program.pull(copy)
        assert noted(copy) == len(set(names) & set("abcdef")), names
        assert counts(report) == expected, names
    program.run("verify", copy)


def test_notes_follow_a_few_rows_that_exchange_their_numbers(program, copy):
    export(program, "abcdef")
    program.pull(copy, *PLACE)
    annotate(copy)
    for names, notes in [("bacdef", 6), ("bfcdex", 5)]:
        export(program, names)
        program.pull(copy)
        assert noted(copy) == notes


def test_notes_are_set_aside_if_only_the_numbers_stay(program, copy):
    export(program, "abcdef")
    program.pull(copy, *PLACE)
    annotate(copy)
    export(program, "abcdef", 2, 48)
    assert counts(program.pull(copy)) == [6, 0, 0]
    program.run("rollback", 1, *PLACE)
    assert counts(program.pull(copy)) == [0, 6, 0]
    assert noted(copy) == 6


def test_notes_outlast_edits_of_features_that_have_ids_despite_the_rule_of_content(program, copy):
    for size in [1, 2]:
        point = {"type": "Point", "coordinates": [8, 47]}
        features = [{"type": "Feature", "id": it, "geometry": point, "properties": {"name": it, "size": size}} for it in "abc"]
        Path("rows.geojsonl").write_text("\n".join(map(json.dumps, features)))
        program.push("rows.geojsonl", *PLACE, "--id=content")
        program.pull(copy, *PLACE)
        if size == 1:
            annotate(copy)
    assert noted(copy) == 3


def test_the_rule_of_content_does_not_hide_a_renumbering(program, copy):
    export(program, "abcdef", 1, 47, "--id=content")
    program.pull(copy, *PLACE)
    annotate(copy)
    export(program, "bcdef")
    program.pull(copy)
    assert noted(copy) == 5


def test_notes_find_features_that_were_renumbered_while_away(program, copy):
    export(program, "abcdef")
    program.pull(copy, *PLACE)
    annotate(copy)
    program.pull(copy, "--where=size > 9")
    export(program, "bcdefz", 2)
    program.pull(copy, "--all")
    assert noted(copy) == 5
