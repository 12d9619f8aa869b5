"""The copies that the release e1a5237 pulled catch up. They remember the store in the current folder."""

import pyproj
import pytest
import shapely

from pinned import LIMIT, difference, parcels, parcels_file, parcels_in, restore, unpack
from program import changes

STORE = ["--store=store", "--topic=parcels"]
AREA = shapely.box(7.4, 46.9, 7.577, 47)
TO_DEGREES = pyproj.Transformer.from_crs(2056, 4326, always_xy=True).transform


@pytest.fixture(autouse=True)
def store(program):
    unpack("store")


def in_degrees(shape):
    return shapely.transform(shape, TO_DEGREES, interleaved=False)


def in_area(night):
    return {key: row for key, row in parcels(night).items() if row["geom"] and in_degrees(row["geom"]).intersects(AREA)}


def chosen(night):
    """Applies the selection of the layer `parcels` in `chosen.gpkg` and `chosen.sql`."""
    return {
        key: {name: row[name] for name in ["id", "sold", "name", "area"]} | {"geom": in_degrees(row["geom"])}
        for key, row in in_area(night).items()
        if (row["floors"] or 0) > 0 or key < 6
    }


def pull_all(program, copy):
    return {report["layer"]: report for report in program.run("pull", copy, "--report=json").reports}


def test_a_plain_copy_takes_only_the_changes_and_is_verified(program, copy):
    restore("plain", copy)
    assert parcels_in(copy) == parcels(2)
    assert changes(program.pull(copy)) == difference(parcels(2), parcels(3))
    assert parcels_in(copy) == parcels(3)
    program.push(parcels_file(4), *STORE, LIMIT)
    assert changes(program.pull(copy)) == difference(parcels(3), parcels(4))
    assert parcels_in(copy) == parcels(4)
    copy.assert_indexed("parcels")
    program.run("verify", "--sink", copy)


def test_a_copy_keeps_its_selection_its_pin_and_the_column_of_the_user(program, copy):
    restore("chosen", copy)
    pinned = copy.read("pinned")
    program.push(parcels_file(4), *STORE, LIMIT)
    reports = pull_all(program, copy)
    assert changes(reports["parcels"]) == difference(chosen(1), chosen(4))

    found, expected = parcels_in(copy), chosen(4)
    assert found.keys() == expected.keys()
    for key, row in expected.items():
        # The transformations of geoclaim and PROJ differ by less than a metre.
        assert found[key].pop("geom").equals_exact(row.pop("geom"), 1e-5)
        assert found[key] == row | {"note": f"Note {key}"}
    assert copy.geometry_column("parcels") == ("POLYGON", 4326)

    assert (reports["pinned"]["release"], reports["pinned"]["is_pinned"]) == (1, True)
    assert copy.read("pinned") == pinned
    program.pull(copy, "--layer=pinned", "--release=latest")
    # The layer is clipped, so it has the multi type.
    assert copy.geometry_column("pinned") == ("MULTIPOLYGON", 2056)
    assert copy.read("pinned").values("name") == {key: row["name"] for key, row in in_area(4).items()}


def test_another_area_rewrites_no_row_that_stays(program, file):
    restore("plain", file)
    keys = file.read("parcels").values("fid")
    report = program.pull(file, "--release=2", "--aoi=7.4,46.9,7.577,47")
    assert changes(report) == difference(parcels(2), in_area(2))
    assert parcels_in(file) == in_area(2)
    assert file.read("parcels").values("fid").items() <= keys.items()


def test_verify_finds_and_repairs_what_a_copy_lacks(program, file):
    restore("plain", file)
    file.query("UPDATE parcels SET name = 'Edited' WHERE id = 20")
    [report] = program.run("verify", "--sink", file, "--report=json", code=1).reports
    assert (report["missing"], report["different"], report["extra"]) == difference(parcels_in(file), parcels(3))
    program.run("verify", "--sink", file, "--repair")
    assert parcels_in(file) == parcels(3)
