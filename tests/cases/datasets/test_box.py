"""A dataset remembers the box that selects its features from GeoParquet."""

from pathlib import Path

import geopandas
import pytest
import shapely

from places import TOPIC
from program import changes

PLACE = ["--store=store", "--topic", TOPIC]
LONGITUDES = {"west": -179.5, "basel": 7.5, "zurich": 8.5, "chur": 9.5, "east": 179.5}


def write(name="towns.parquet", crs=4326, **more):
    places = LONGITUDES | more
    points = [shapely.Point(it, 47) for it in places.values()]
    frame = geopandas.GeoDataFrame({"id": list(places)}, geometry=points, crs=4326).to_crs(crs)
    if name.endswith(".parquet"):
        frame.to_parquet(name)
    else:
        Path(name).write_text(frame.set_index("id", drop=False).to_json())
    return name


def pulled(program, file):
    program.pull(file, *PLACE)
    return set(file.read(TOPIC).by("id"))


@pytest.mark.parametrize(
    ("box", "inside", "new"),
    [("8,46,9,48", {"zurich"}, 8.25), ("179,46,-179,48", {"west", "east"}, 179.25)],
    ids=["plain", "antimeridian"],
)
def test_a_later_push_takes_the_same_box(program, file, box, inside, new):
    program.push(write(), *PLACE, f"--bbox={box}")
    assert not program.push(write(), *PLACE)["is_new"]
    later = write(new=new, far=50)
    assert changes(program.push(later, *PLACE, "--dry-run")) == (1, 0, 0)
    program.push(later, *PLACE)
    assert pulled(program, file) == inside | {"new"}


def test_the_box_can_be_replaced_dropped_and_rolled_back(program, file):
    program.push(write(), *PLACE, "--bbox=8,46,9,48")
    for option, expected in [("--bbox=8,46,10,48", {"zurich", "chur"}), ("--no-bbox", set(LONGITUDES))]:
        program.push(write(), *PLACE, option)
        assert not program.push(write(), *PLACE)["is_new"]
        assert pulled(program, file) == expected
    program.run("rollback", 1, *PLACE)
    assert not program.push(write(), *PLACE)["is_new"]
    assert pulled(program, file) == {"zurich"}


@pytest.mark.parametrize(("name", "crs"), [("towns.geojson", 4326), ("projected.parquet", 3857)])
def test_an_input_that_cannot_have_the_box_is_refused(program, file, name, crs):
    program.push(write(), *PLACE, "--bbox=8,46,9,48")
    command = [write(name, crs), *PLACE, "--allow-schema-change"]
    program.run("push", *command, code=1).says("[8, 46, 9, 48]", "--no-bbox")
    assert pulled(program, file) == {"zurich"}
    program.push(*command, "--no-bbox")
    assert pulled(program, file) == set(LONGITUDES)
