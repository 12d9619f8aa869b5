"""Twelve offices need their district of a table in a national system each night. They can only reach a web server."""

import json
from datetime import datetime

import pytest

from copies import GeoPackage, PostGis, canonical
from nginx import before, nginx
from places import TOPIC, Bucket
from program import Program, changes, tool

TABLE = r"""
CREATE EXTENSION postgis;
CREATE TABLE parcels (
    parcel_id bigint PRIMARY KEY, name text, code varchar(8), floors smallint, version integer, value bigint,
    area double precision, slope real, tax numeric(10, 2), is_public boolean, surveyed date, changed timestamptz,
    noted timestamp, uid uuid, details jsonb, remark text, geom geometry(MultiPolygon, 2056)
);
INSERT INTO parcels SELECT
    n * 3, 'Grundstück ''' || n || '''', lpad(n::text, 5, '0'), n % 7, nullif(n % 4, 0), 9007199254740000 + n * 7, n / 7.0,
    (n % 40) / 8.0, n * 1.05, nullif(n % 3, 2) = 1, date '2020-02-20' + n,
    timestamptz '2024-03-30 22:00:00.25+01' + n * interval '1 hour',
    timestamp '2021-01-01 08:30' + n * interval '1 day', md5(n::text)::uuid,
    CASE WHEN n % 5 > 0 THEN
        jsonb_build_object('zone', 'W' || n % 3, 'owners', jsonb_build_array(n, 'Müller'), 'a', n % 2 = 0) END,
    NULL,
    CASE WHEN n % 100 > 0 THEN ST_Multi(ST_Buffer(
        ST_Point(2660000 + (n % 24) * 1700.123456789, 1230000 + (n / 24) * 1900.987654321, 2056), 300 + n % 9 * 70.1,
        CASE WHEN n % 50 = 1 THEN 80 ELSE 2 END
    )) END
FROM generate_series(1, 480) n;
"""
NIGHT = """
UPDATE parcels SET version = 9, remark = 'checked', details = '{"b": 1, "a": []}' WHERE parcel_id % 11 = 0;
UPDATE parcels SET geom = ST_Translate(geom, 9000.5, -7000.25) WHERE parcel_id % 13 = 0;
DELETE FROM parcels WHERE parcel_id % 17 = 0;
INSERT INTO parcels (parcel_id, name, geom)
SELECT parcel_id + 1, 'new', ST_Translate(geom, 800, 800) FROM parcels WHERE parcel_id % 19 = 0;
"""
# Slanted quadrilaterals in degrees, so that the box of a district does not decide.
DISTRICTS = [
    f"POLYGON(({x} {y},{x + 0.13} {y + 0.01},{x + 0.15} {y + 0.12},{x + 0.02} {y + 0.11},{x} {y}))"
    for x in [8.22, 8.35, 8.48, 8.61]
    for y in [47.21, 47.32, 47.43]
]


def outline(district):
    return f"ST_Transform(ST_Segmentize(ST_GeomFromText('{district}', 4326), 0.001), 2056)"


def clear_borders(source):
    """Deletes the parcels for which the accuracy of a transformation would decide the district."""
    for district in DISTRICTS:
        inner, outer = (f"ST_Intersects(geom, (SELECT ST_Buffer({outline(district)}, {metres})))" for metres in [-15, 15])
        source.execute(f"DELETE FROM parcels WHERE {outer} AND NOT {inner}")


def extract(source, district, target, *options):
    where = f"ST_Intersects(geom, (SELECT {outline(district)}))"
    tool("ogr2ogr", *options, target, f"PG:{source}".replace("postgres:/", "postgresql:/"), TOPIC, "-where", where, "-overwrite")


def as_gdal_reads(file):
    """Returns the columns with their types, and the rows. Times and JSON can be spelled in several ways."""
    columns = [line.split(" (")[0] for line in tool("ogrinfo", "-so", file, TOPIC).split("Column = geom\n")[1].splitlines()]
    readers = {
        "changed": datetime.fromisoformat,
        "noted": datetime.fromisoformat,
        "details": lambda it: canonical(json.loads(it)),
    }
    rows = file.read(TOPIC).by("parcel_id")
    for row in rows.values():
        row.pop("fid", None)
        row.update({name: read(row[name]) for name, read in readers.items() if row[name] is not None})
    return columns, rows


def assert_equal_to_ogr2ogr(source, district, copy):
    if isinstance(copy, PostGis):
        expected = source.read(TOPIC)
        keys = source.query(f"SELECT parcel_id FROM parcels WHERE ST_Intersects(geom, (SELECT {outline(district)}))")
        found = copy.read(TOPIC)
        # A release has no widths.
        assert list(found.columns.items()) == list((expected.columns | {"code": "text", "tax": "numeric"}).items())
        rows = expected.by("parcel_id")
        assert found.by("parcel_id") == {key: rows[key] for (key,) in keys}
        assert copy.query("SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = 'parcels'::regclass") == [
            ("PRIMARY KEY (parcel_id)",)
        ]
    else:
        expected = GeoPackage("expected.gpkg")
        expected.path.unlink(missing_ok=True)
        extract(source, district, expected)
        (columns, rows), (expected_columns, expected_rows) = as_gdal_reads(copy), as_gdal_reads(expected)
        # ogr2ogr makes the id the key of the file, which GDAL does not list.
        assert columns == ["parcel_id: Integer64", *expected_columns]
        assert rows == expected_rows
        assert len(rows) > 10
    assert copy.geometry_column(TOPIC) == ("MULTIPOLYGON", 2056)
    copy.assert_indexed(TOPIC)


@pytest.mark.nginx
@pytest.mark.s3
def test_each_office_has_what_ogr2ogr_gives_for_its_district(program, tmp_path):
    source, bucket, office = PostGis(), Bucket(program, has_topic=False), Program(tmp_path)
    copies = [PostGis() if number % 6 == 0 else GeoPackage(f"{number}.gpkg") for number in range(12)]
    source.execute(TABLE)
    clear_borders(source)
    assert program.push(source, *bucket.writing, "--inline-limit=4KiB", "-m", "March survey")["release"] == 1

    with nginx(tmp_path / "nginx", before(bucket.url)) as url:
        office.run("pull", copies[1], "--store", url, "--topic", TOPIC, code=1).says("certificate")
        office.env["SSL_CERT_FILE"] = str(tmp_path / "nginx/authority.pem")
        for district, copy in zip(DISTRICTS, copies, strict=True):
            office.pull(copy, "--store", url, "--topic", TOPIC, "--aoi", district)
            assert_equal_to_ogr2ogr(source, district, copy)

        source.execute(NIGHT)
        clear_borders(source)
        assert all(changes(program.push(source, *bucket.writing, "--inline-limit=4KiB")))
        for district, copy in zip(DISTRICTS, copies, strict=True):
            assert office.pull(copy)["release"] == 2
            assert_equal_to_ogr2ogr(source, district, copy)
