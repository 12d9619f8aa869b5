"""Reads copies with SQLite and psql."""

import contextlib
import functools
import json
import os
import sqlite3
import uuid
from dataclasses import dataclass
from pathlib import Path

import shapely

import psql
from program import PATIENCE, tool


@dataclass
class Table:
    """A layer at one moment. `columns` has the declared types, without `geom`. In a row, `geom` is a geometry of shapely."""

    columns: dict
    rows: list

    def by(self, key):
        rows = {row[key]: row for row in self.rows}
        assert len(rows) == len(self.rows), f"a value of {key} is repeated"
        return rows

    def values(self, column, key="id"):
        return {name: row[column] for name, row in self.by(key).items()}


def canonical(value):
    return json.dumps(value, sort_keys=True, separators=(",", ":"), ensure_ascii=False)


def geometry_of_blob(blob):
    """Reads a geometry of a GeoPackage, whose header has a box of one of five sizes."""
    return blob and shapely.from_wkb(blob[8 + [0, 32, 48, 48, 64][blob[3] >> 1 & 7] :])


class GeoPackage:
    def __init__(self, path):
        self.path = Path(path).absolute()

    def __str__(self):
        return str(self.path)

    def connect(self):
        connection = sqlite3.connect(f"{self.path.as_uri()}?mode=rw", uri=True, timeout=PATIENCE, isolation_level=None)
        return contextlib.closing(connection)

    def is_being_written(self):
        for suffix in ["-wal", "-journal"]:
            with contextlib.suppress(FileNotFoundError):
                if os.stat(f"{self.path}{suffix}").st_size > 0:
                    return True
        return False

    def query(self, sql):
        with self.connect() as database:
            return database.execute(sql).fetchall()

    def execute(self, sql):
        """Uses GDAL, which has the functions that the triggers of the spatial index call."""
        tool("ogrinfo", "-q", self.path, "-sql", sql)

    def read(self, layer):
        """Returns None if the layer does not exist."""
        if not self.path.exists():
            return None
        with self.connect() as database:
            database.execute("BEGIN")
            columns = dict(database.execute("SELECT name, type FROM pragma_table_info(?)", [layer]))
            if not columns:
                return None
            rows = [dict(zip(columns, row, strict=True)) for row in database.execute(f'SELECT * FROM "{layer}" ORDER BY rowid')]
        del columns["geom"]
        return Table(columns, [{**row, "geom": geometry_of_blob(row["geom"])} for row in rows])

    def geometry_column(self, layer):
        """Returns the type and the EPSG code."""
        join = "gpkg_geometry_columns JOIN gpkg_spatial_ref_sys USING (srs_id)"
        [found] = self.query(f"SELECT geometry_type_name, organization_coordsys_id FROM {join} WHERE table_name = '{layer}'")
        return found

    def assert_indexed(self, layer):
        """Checks that the spatial index has just the rows with a geometry, each with a box around it."""
        boxes = {key: box for key, *box in self.query(f'SELECT id, minx, miny, maxx, maxy FROM "rtree_{layer}_geom"')}
        shapes = dict(self.query(f'SELECT rowid, geom FROM "{layer}" WHERE geom IS NOT NULL'))
        assert boxes.keys() == shapes.keys()
        for key, (west, south, east, north) in boxes.items():
            bounds = geometry_of_blob(shapes[key]).bounds
            assert west <= bounds[0] and south <= bounds[1] and bounds[2] <= east and bounds[3] <= north


@functools.cache
def template():
    """Returns the name of a database with the extension. Copying it is ten times as fast as creating the extension."""
    # With this prefix, the shared server does not drop the database when its first case has ended.
    database = PostGis(prefix="kept")
    database.execute("CREATE EXTENSION postgis")
    return database.url.rsplit("/", 1)[1]


class PostGis:
    """A new database on the server of TEST_POSTGRES."""

    def __init__(self, has_extension=False, prefix="releases"):
        self.url = os.environ["TEST_POSTGRES"]
        name = f"{prefix}_{uuid.uuid4().hex}"
        options = f"TEMPLATE {template()} STRATEGY FILE_COPY" if has_extension else ""
        self.execute(f"CREATE DATABASE {name} {options}")
        self.url = f"{self.url.rsplit('/', 1)[0]}/{name}"

    def __str__(self):
        return self.url

    def psql(self, sql):
        return psql.command(self.url, sql)

    def execute(self, sql):
        return psql.execute(self.url, sql)

    def query(self, sql):
        lines = psql.select(self.url, f"SELECT row_to_json(found) FROM ({sql}) found").splitlines()
        return [tuple(json.loads(line).values()) for line in lines]

    def read(self, layer):
        """Returns None if the layer does not exist. Values of `jsonb` are text, as in a GeoPackage."""
        # The statements of one request share a transaction.
        sql = f"""LOCK "{layer}" IN ACCESS SHARE MODE; SELECT json_build_array(
            (SELECT json_object_agg(attname, format_type(atttypid, atttypmod) ORDER BY attnum) FROM pg_attribute
             WHERE attrelid = '"{layer}"'::regclass AND attnum > 0 AND NOT attisdropped AND attname <> 'geom'),
            (SELECT json_agg(found ORDER BY found::text) FROM
             (SELECT to_jsonb(t) || jsonb_build_object('geom', encode(ST_AsBinary(geom), 'hex')) found FROM "{layer}" t) t))"""
        try:
            columns, rows = json.loads(psql.select(self.url, sql))
        except AssertionError as error:
            if f'relation "{layer}" does not exist' in str(error):
                return None
            raise
        convert = {name: {"jsonb": canonical, "double precision": float}.get(kind) for name, kind in columns.items()}
        convert["geom"] = shapely.from_wkb
        typed = lambda name, value: convert[name](value) if convert[name] and value is not None else value  # noqa: E731
        return Table(columns, [{name: typed(name, value) for name, value in row.items()} for row in rows or []])

    def geometry_column(self, layer):
        [found] = self.query(f"SELECT type, srid FROM geometry_columns WHERE f_table_name = '{layer}'")
        return found

    def assert_indexed(self, layer):
        assert self.query(f"SELECT 1 FROM pg_indexes WHERE tablename = '{layer}' AND indexdef LIKE '%USING gist (geom)'")
