"""`publish --delete-missing` and `push` believe a table of a database. PostgreSQL says what is right."""

import pytest

from copies import GeoPackage
from followed_table import Zones, spot
from judged import JudgedTopic

pytestmark = pytest.mark.postgis

WIDE_BOX = "ST_MakeEnvelope(-130, -50, 150, 70, 4326)"


class Target:
    def __init__(self, program, command):
        self.program, self.is_push = program, command == "push"
        self.place = ["--store=store", "--dataset=zones"] if self.is_push else ["--local=feed"]

    def send(self, zones, *options, code=0):
        command = ["push"] if self.is_push else ["publish", "--delete-missing"]
        return self.program.run(*command, zones, "--input-layer=zones", *self.place, *options, code=code)

    def ids_in(self, area):
        command = ["pull", "copy.gpkg"] if self.is_push else ["consume", "--sink=copy.gpkg", "--until-end"]
        self.program.run(*command, *self.place, f"--aoi={area}", "--layer=zones")
        return {name for (name,) in GeoPackage(self.program.folder / "copy.gpkg").query("SELECT id FROM zones")}


@pytest.fixture(params=["publish", "push"])
def target(request, program):
    return Target(program, request.param)


def ids_of(zones):
    return set(map(int, zones.region()))


@pytest.mark.parametrize(
    ("count", "edit", "refusal"),
    [
        (10, "DELETE FROM zones", None),
        (11, "DELETE FROM zones", "lacks 11 of 11"),
        (200, "DELETE FROM zones WHERE id < 20", None),
        (200, "DELETE FROM zones WHERE id < 21", "lacks 21 of 200"),
        (200, "UPDATE zones SET id = id + 500 WHERE id < 100", None),
        (200, "UPDATE zones SET id = id + 500 WHERE id < 101", "stable ids"),
        (200, "UPDATE zones SET geom = NULL WHERE id < 21", "21 of 200"),
        (200, "DELETE FROM zones WHERE geom IS NULL", None),
        (200, "UPDATE zones SET id = id + 500, geom = NULL WHERE id < 21", "lacks 21 of 200"),
        (200, f"DELETE FROM zones WHERE id < 50; UPDATE zones SET geom = {spot()} WHERE id BETWEEN 1000 AND 1029", None),
    ],
    ids=["few", "all", "tenth", "crash", "turnover", "keys", "nulled", "unplaced", "replaced_by_unplaced", "placed"],
)
def test_the_default_limit(target, count, edit, refusal):
    zones = Zones()
    zones.add(*range(count))
    if count == 200:
        zones.execute("INSERT INTO zones (id) SELECT generate_series(1000, 1999)")
    target.send(zones)
    before = ids_of(zones)
    zones.execute(edit)

    target.send(zones, code=1 if refusal else 0).says(refusal or "")

    assert target.ids_in("0,0,4,4") == (before if refusal else ids_of(zones))


def test_a_given_limit_counts_all_deletions(target):
    zones = Zones()
    zones.add(*range(20))
    target.send(zones)
    zones.execute("UPDATE zones SET id = id + 500 WHERE id < 3")

    target.send(zones, "--max-delete=10%", code=1).says("lacks 3 of 20")


def test_a_long_edge_of_a_geometry_is_read_as_postgis_reads_it(target):
    zones = Zones()
    zones.execute(f"INSERT INTO zones VALUES (1, 'wide', {WIDE_BOX})")

    target.send(zones, "--long-edges=reject", code=1).says("--long-edges suspect", "--long-edges cross")
    target.send(zones)

    assert target.ids_in("0,0,4,4") == ids_of(zones) == {1}


@pytest.mark.parametrize("geometry", [spot(1, 947), "'SRID=4326;POINT(1 NaN)'"])
@pytest.mark.parametrize("options", [[], ["--id-columns=name,id"]])
def test_a_rejected_row_keeps_its_feature_and_stops_no_deletion(program, geometry, options):
    topic, zones = JudgedTopic(program, "local"), Zones()
    zones.add(1, 2, 3)
    zones.execute("UPDATE zones SET name = 'a/b%'")
    publish = ["publish", zones, "--input-layer=zones", "--delete-missing", *options]
    program.run(*publish)
    zones.execute(f"UPDATE zones SET geom = {geometry} WHERE id = 1; DELETE FROM zones WHERE id = 2")

    program.run(*publish, code=1)

    assert sorted(it["id"] for it in topic.table().values()) == [1, 3]
