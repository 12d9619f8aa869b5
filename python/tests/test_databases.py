"""A dataset with several tables, of which one has no geometry."""

import sqlite3
from contextlib import closing

import geopandas
import pandas
import pytest
import shapely

import geoclaim

USES = pandas.DataFrame({"code": ["R", "F"], "label": ["Residential", "Forest"]})
IDS = {"parcels": "number", "uses": "code"}


def parcels() -> geopandas.GeoDataFrame:
    values = {"number": [7, 8, 9], "use": ["R", "F", "R"], "owner": ["a", "b", "c"]}
    return geopandas.GeoDataFrame(values, geometry=[shapely.Point(x, 47) for x in (7, 8, 9)], crs=4326)


def query(file: str, sql: str) -> list[tuple[object, ...]]:
    with closing(sqlite3.connect(file)) as database:
        return database.execute(sql).fetchall()


def test_frames_are_released_and_pulled_together() -> None:
    town = geoclaim.connect(store="store", dataset="town")
    pushed = town.push({"parcels": parcels(), "uses": USES}, id=IDS, drop_columns={"parcels": ["owner"]}, licence="CC0")
    assert [(it["table"], it["added"]) for it in vars(pushed)["tables"]] == [("parcels", 3), ("uses", 2)]
    town.pull("copy.gpkg", aoi=(6, 46, 8.5, 48), where={"parcels": "use = 'R'"})
    assert query("copy.gpkg", "SELECT number, label FROM parcels JOIN uses ON use = code") == [(7, "Residential")]
    assert query("copy.gpkg", "SELECT count(*) FROM uses") == [(2,)]
    assert ("owner",) not in query("copy.gpkg", "SELECT name FROM pragma_table_info('parcels')")
    assert town.status()["licence"] == "CC0"

    night = {"parcels": parcels(), "uses": USES.replace("Forest", "Wood")}
    town.push(night, max_change=0, table_max_change={"uses": 1}, table_max_delete={"parcels": "10%"})
    assert town.pull("copy.gpkg").changed == 1
    assert town.verify("copy.gpkg")
    assert list(town.diff(table="uses")["label"]) == ["Forest", "Wood"]
    read = town.read(table="uses")
    assert read.to_arrow().column_names == ["feature_id", "code", "label"]
    assert read.to_geopandas()["label"].to_dict() == {"F": "Wood", "R": "Residential"}
    with pytest.raises(geoclaim.ConfigurationError, match="table="):
        town.read()


def test_a_file_keeps_the_tables_that_were_chosen() -> None:
    source = geoclaim.connect(store="first", dataset="town")
    source.push({"parcels": parcels(), "uses": USES}, id=IDS)
    source.export("town.gpkg")
    town = geoclaim.connect(store="store", dataset="town")
    assert town.push("town.gpkg", all_tables=True, id=IDS).features == 5
    assert not town.push("town.gpkg").is_new
    assert town.pull("copy.gpkg", tables=["uses"]).added == 2
    assert query("copy.gpkg", "SELECT table_name FROM gpkg_contents") == [("uses",)]


def test_a_new_dataset_and_a_column_beside_withheld_ones_are_warnings(caplog: pytest.LogCaptureFixture) -> None:
    town = geoclaim.connect(store="store", dataset="town")
    town.push(parcels(), id="number", drop_columns=["owner"])
    town.push(parcels().drop(columns="owner"), id="number", drop_columns=["owner"])
    town.push(parcels().assign(phone="1"), id="number")
    created, withheld = [it.message for it in caplog.records if it.levelname == "WARNING"]
    assert "created the dataset town" in created
    assert '["phone"] are withheld' in withheld


def test_the_layers_of_a_file_are_published_to_a_topic_each() -> None:
    parcels().to_file("town.gpkg", layer="parcels")
    parcels().to_file("town.gpkg", layer="old parcels")
    town = geoclaim.connect(local="feed", topic="town.{table}")
    tables = ["parcels", "old parcels=archive"]

    published = town.publish(
        "town.gpkg", tables=tables, id={"parcels": "number"}, drop_columns={"parcels": ["owner"]}, delete_missing=True
    )

    assert published.added == 6
    assert [(it["topic"], it["added"]) for it in vars(published)["tables"]] == [("town.archive", 3), ("town.parcels", 3)]
    public = geoclaim.connect(local="feed", topic="town.parcels").read().to_geopandas()
    assert (list(public.index), "owner" in public) == (["7", "8", "9"], False)
    assert "owner" in geoclaim.connect(local="feed", topic="town.archive").read().to_geopandas()

    with pytest.raises(geoclaim.ConfigurationError, match="list is empty"):
        town.publish("town.gpkg", tables=tables, columns={"parcels": ["use"], "archive": []})

    parcels().head(1).to_file("town.gpkg", layer="parcels")
    with pytest.raises(geoclaim.InputError, match=r"town\.parcels"):
        town.publish("town.gpkg", tables=tables, id={"parcels": "number"}, delete_missing=True)
    limits = {"parcels": "100%"}
    assert (
        town.publish("town.gpkg", tables=tables, id={"parcels": "number"}, delete_missing=True, table_max_delete=limits).deleted
        == 2
    )
