"""No command that the program offers for a PostGIS copy gives a feature a second row."""

import re
import shlex

import pytest
import shapely

from copies import PostGis
from regional import RoutedTopic, feature

pytestmark = [pytest.mark.kafka, pytest.mark.postgis]

AREAS = {"north": shapely.box(0, 50, 10, 60), "south": shapely.box(0, 40, 10, 50)}
ZONES = {f"zone-{latitude}": shapely.Point(5, latitude) for latitude in [42, 47, 50, 53, 58]}


class Regions:
    """A table with the copies of two groups. The zone at latitude 50 is in both."""

    def __init__(self, program):
        self.program = program
        self.world = RoutedTopic(program, {})
        self.database = PostGis(has_extension=True)
        self.groups = {area: f"{self.world.name}-{area}" for area in AREAS}
        self.world.publish([feature(*zone) for zone in ZONES.items()], "--create-topic", "--partitions=1")
        for area, group in self.groups.items():
            self.run("consume", area, f"--group={group}", "--until-end")

    def run(self, command, area, *options, code=0):
        return self.program.run(command, "--aoi", AREAS[area].wkt, "--sink", self.database, *options, code=code)

    def rows(self):
        return sorted(self.database.query("SELECT consumer, feature_id, ST_Y(geom) FROM features"))

    def assert_equal_to_source(self):
        pairs = [(area, name, point) for area in AREAS for name, point in ZONES.items() if AREAS[area].intersects(point)]
        assert self.rows() == sorted((self.groups[area], name, point.y) for area, name, point in pairs)
        owners = [name for (name,) in self.database.query("SELECT consumer FROM geoclaim_copies")]
        assert sorted(owners) == sorted(self.groups.values())


@pytest.fixture
def regions(program):
    return Regions(program)


def test_a_repair_under_a_new_name_is_refused_and_names_the_owners(regions):
    for options in [[], ["--group=nrth"], ["--consumer=nrth"]]:
        run = regions.run("verify", "north", "--repair", *options, code=2)
        run.says("cannot repair the copy", *regions.groups.values())
        assert re.findall(r"--group (\S+)", run.said) == [regions.groups["north"]], "only the owner of these areas is offered"
    regions.run("verify", "north", "--repair", "--clip", code=2).says("also its --aoi, --where and --clip")

    regions.assert_equal_to_source()


@pytest.mark.parametrize("is_routed", [True, False])
def test_a_repair_from_the_other_side_of_a_router_is_refused(program, is_routed):
    world = RoutedTopic(program, AREAS).create()
    world.publish([feature(*zone) for zone in ZONES.items()])
    world.route()
    database = PostGis(has_extension=True)
    own, other = [world.topic_of("north"), world.name][:: 1 if is_routed else -1]
    copy = ["--aoi", world.file_of({"north": AREAS["north"]}), "--sink", database]
    program.run("consume", *copy, f"--topic={own}", f"--group={world.name}", "--until-end")

    program.run("verify", *copy, f"--topic={other}", "--repair", code=2).says(f"from the topic {own}", "--topic")
    assert database.query("SELECT count(*) FROM features") == [(3,)]


def test_an_owner_without_a_status_is_not_doubled_either(regions):
    regions.database.execute("DELETE FROM geoclaim_copies")
    before = regions.rows()

    regions.run("verify", "north", "--repair", code=2).says(f"--group {regions.groups['north']}")

    assert regions.rows() == before
    for area, group in regions.groups.items():
        regions.run("verify", area, "--repair", f"--group={group}")
    regions.assert_equal_to_source()


def test_a_verification_under_a_new_name_offers_the_names_and_no_repair(regions):
    regions.database.execute("DELETE FROM features WHERE feature_id = 'zone-53'")

    run = regions.run("verify", "north", code=1)
    assert "--repair" not in run.printed + run.said
    assert run.said.index(f"--group {regions.groups['north']}") < run.said.index("--remove")
    [report] = regions.run("verify", "north", "--report=json", code=1).reports
    assert regions.groups["north"] in report["layer_flaw"] and not report["is_equal"]

    offered = shlex.split(re.search(r"give (--group .*)", run.printed)[1])
    regions.run("verify", "north", *offered, code=1).answers("repeat with --repair")
    regions.run("verify", "north", *offered, "--repair")
    regions.assert_equal_to_source()


def test_no_repair_is_offered_for_the_name_of_another_region(regions):
    run = regions.run("verify", "north", f"--group={regions.groups['south']}", code=1)

    run.answers("check that --aoi")
    assert "--repair" not in run.printed + run.said


def test_the_example_of_the_help_repairs_only_the_copy_of_its_group(regions):
    program = regions.program
    examples = program.run("verify", "--help").printed.replace("\\\n", "")
    [example] = re.findall(r"geoclaim (verify .*postgres://.*--repair)", examples)
    example = example.replace("postgres://me@db/gis", str(regions.database))
    example = example.replace("alps.geojson", shlex.quote(AREAS["north"].wkt))
    regions.database.execute("DELETE FROM features WHERE feature_id = 'zone-53'")

    program.run(*shlex.split(example), code=2)
    program.run(*shlex.split(example.replace("alps", regions.groups["north"])))

    regions.assert_equal_to_source()


def test_a_new_group_is_refused_and_continues_the_copy_with_the_offered_name(regions):
    new = [f"--group={regions.world.name}-new", "--until-end"]

    run = regions.run("consume", "north", *new, code=2).says("doubled")
    regions.run("consume", "north", "--until-end", code=2)
    regions.assert_equal_to_source()

    regions.run("consume", "north", *new, *re.search(r"--consumer [^;\s]+", run.said)[0].split())
    regions.assert_equal_to_source()


def test_a_named_consumer_adds_an_owner_and_the_offered_command_removes_only_that(regions):
    stray = f"{regions.world.name}-stray"
    regions.run("consume", "north", f"--group={stray}", f"--consumer={stray}", "--until-end").says("also has other owners")
    assert len([row for row in regions.rows() if row[0] == stray]) == 3

    said = regions.run("verify", "north", f"--group={regions.groups['north']}").said
    removal = re.search(rf"geoclaim (owners --sink \S+ --remove {stray}@\w+)", said)
    assert said.index(f"--group {stray}") < said.index("--remove")
    regions.program.run(*shlex.split(removal[1]))

    regions.assert_equal_to_source()


def test_a_region_that_the_offered_command_has_removed_is_refilled_by_its_consumer(regions):
    said = regions.run("verify", "north", f"--group={regions.groups['north']}").said

    regions.program.run(*shlex.split(re.search(r"\(geoclaim (owners [^)]*)\)", said)[1]))
    assert {row[0] for row in regions.rows()} == {regions.groups["north"]}

    regions.run("consume", "south", f"--group={regions.groups['south']}", "--until-end")
    regions.assert_equal_to_source()


def test_a_repair_may_fill_a_layer_whose_owners_have_another_topic(regions):
    roads = f"--topic={regions.world.name}-roads"
    regions.world.publish([feature("road", shapely.Point(5, 55))], roads, "--create-topic", "--partitions=1")
    before = regions.rows()

    regions.run("verify", "north", roads, "--group=roads", "--repair")

    assert regions.rows() == sorted([*before, ("roads", "road", 55)])
