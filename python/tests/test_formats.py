"""One random table in each format is the same dataset. TEST_SEEDS runs more seeds."""

import datetime
import math
import os
import random
import subprocess
from pathlib import Path

import geopandas
import pandas
import pytest
import shapely

import geoclaim

WORDS = ["Zürich", "東京", 'a "b" \\ c/d', "x\ty", "🙂", "007", "1e5", "null", "[1]"]
ROWS = 20


def table(chance):
    def values(make, kind):
        return pandas.array([make() if row == 0 or chance.random() < 0.8 else None for row in range(ROWS)], dtype=kind)

    def moment():
        return datetime.datetime(2000, 1, 1) + datetime.timedelta(milliseconds=chance.randrange(10**12) // 100 * 100)

    def shape():
        x, y = chance.uniform(-170, 170), chance.choice([47.0, chance.uniform(-80, 80)])
        return chance.choice([shapely.Point(x, y), shapely.box(x, y, x + 1, y + 1), shapely.LineString([(x, y), (x + 0.1, y)])])

    columns = {
        "id": chance.sample(range(10**6), ROWS),
        "whole": values(lambda: chance.randrange(-(2**62), 2**62) >> chance.randrange(60), "Int64"),
        "real": values(lambda: chance.choice([0.1 + 0.2, 5.0, chance.random() * 10.0 ** chance.randrange(-20, 20)]), "Float64"),
        "text": values(lambda: " ".join(chance.sample(WORDS, 2)), "string"),
        "flag": values(lambda: chance.random() < 0.5, "boolean"),
        "moment": values(moment, "datetime64[ms]"),
    }
    return geopandas.GeoDataFrame(columns, geometry=[shape() for _ in range(ROWS)], crs=4326)


def as_postgis(frame):
    rows = frame.to_wkb(hex=True).to_csv(index=False, header=False)
    columns = "id int8 PRIMARY KEY, whole int8, real float8, text text, flag bool, moment timestamp, g geometry"
    create = f"CREATE EXTENSION IF NOT EXISTS postgis; DROP TABLE IF EXISTS t; CREATE TABLE t ({columns})"
    command = [
        "psql",
        "-Xq",
        "-v",
        "ON_ERROR_STOP=1",
        "-c",
        create,
        "-c",
        r"\copy t FROM pstdin CSV",
        os.environ["TEST_POSTGRES"],
    ]
    subprocess.run(command, input=rows.encode(), check=True, capture_output=True)
    return os.environ["TEST_POSTGRES"]


def as_file(name, write):
    def written(frame):
        Path(name).unlink(missing_ok=True)
        write(frame, name)
        return name

    return written


FORMATS = {
    "GeoParquet": as_file("t.parquet", geopandas.GeoDataFrame.to_parquet),
    "GeoPackage": as_file("t.gpkg", geopandas.GeoDataFrame.to_file),
    "FlatGeobuf": as_file("t.fgb", geopandas.GeoDataFrame.to_file),
    "GeoJSON": as_file("t.geojson", lambda frame, name: Path(name).write_text(frame.to_json(default=str), encoding="utf-8")),
    "PostGIS": as_postgis,
    "GeoDataFrame": lambda frame: frame,
}

STEPS = {
    "whole": lambda it: it + 1,
    "real": lambda it: math.nextafter(it, math.inf),
    "text": lambda it: it + " ",
    "flag": lambda it: not it,
    "moment": lambda it: it + datetime.timedelta(milliseconds=1),
    "geometry": lambda it: shapely.transform(it, lambda xy: [[math.nextafter(x, 180), y] for x, y in xy] + 0 * xy),
}


@pytest.mark.parametrize("seed", range(int(os.environ.get("TEST_SEEDS", "3"))))
def test_another_format_changes_nothing_and_the_smallest_step_changes_one_feature(topic, seed):
    def changes(name, frame):
        report = topic.publish(FORMATS[name](frame), id="id", delete_missing=True, writer="files")
        return report.added, report.changed, report.deleted

    chance = random.Random(seed)
    frame, names = table(chance), chance.sample(list(FORMATS), len(FORMATS))
    assert changes(names[0], frame) == (ROWS, 0, 0)
    for name in names[1:]:
        assert changes(name, frame) == (0, 0, 0), name
    for name, (column, step) in zip(names, STEPS.items(), strict=False):
        frame.at[0, column] = step(frame.at[0, column])
        assert changes(name, frame) == (0, 1, 0), (name, column)


def test_whole_numbers_that_pandas_has_made_floats_are_no_change(topic, parcels):
    topic.publish(parcels.assign(floors=2), id="parcel_id")
    report = topic.publish(parcels.assign(floors=[None] + [2] * 11, new=None), id="parcel_id")
    assert (report.changed, report.unchanged) == (1, 11)


def test_columns_are_chosen_and_a_wrong_name_is_refused(topic, parcels):
    for data in [parcels, parcels.__geo_interface__]:
        with pytest.raises(geoclaim.InputError, match=r'no column "ownr".*drop_columns='):
            topic.publish(data, id="parcel_id", drop_columns="ownr")
    topic.publish(parcels, id="parcel_id", drop_columns=["owner"])
    assert {tuple(it["properties"]) for it in topic.read()} == {("parcel_id",)}


def test_a_topic_remembers_what_it_withholds_until_all_columns(tmp_path, parcels):
    topic = geoclaim.connect(local=tmp_path / "private")
    parcels = parcels.assign(owner="T0PSECRET")
    with topic.feed(drop_columns=["owner"]) as feed:
        point = {"type": "Point", "coordinates": [8, 47]}
        feed.send({"type": "Feature", "id": "a", "properties": {"owner": "T0PSECRET"}, "geometry": point})
    whole = {"id": "parcel_id", "delete_missing": True, "max_delete": 1, "writer": "changes"}
    topic.publish(parcels, **whole)

    topic.publish(parcels.assign(owner_mail="T0PSECRET"), **whole)

    files = [path for path in (tmp_path / "private").rglob("*") if path.is_file()]
    assert files
    assert not any(b"T0PSECRET" in path.read_bytes() for path in files)
    topic.publish(parcels.assign(owner="Ann"), all_columns=True, **whole)
    assert {feature["properties"]["owner"] for feature in topic.read()} == {"Ann"}
