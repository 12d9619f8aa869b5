"""A few of the histories that `tests/long/histories` runs, and a shorter one with Kafka, S3 and PostGIS."""

import pytest

import mishaps
from copies import GeoPackage, PostGis
from history import History
from places import Bucket, Directory
from seeds import seeds


@pytest.mark.parametrize("seed", seeds(6))
def test_a_copy_is_the_offered_release_whatever_happened_before(seed, tmp_path):
    mishaps.play(seed, tmp_path)


@pytest.mark.postgis
@pytest.mark.parametrize("seed", [1, 2])
def test_so_is_a_copy_in_postgis(seed, program):
    steps = "pull change_rows kill_pull pull change_columns pull change_columns change_rows kill_pull change_columns sweep pull"
    History(seed, program, Directory(program.folder / "data"), [PostGis()]).play(steps.split())


@pytest.mark.kafka
def test_so_are_the_copies_of_a_bucket_and_its_topic(program):
    # A killed push keeps its lease for a while, so there is only one.
    steps = "pull consume change_rows kill_pull change_columns pull push_twice consume sweep pull kill_push consume pull"
    History(3, program, Bucket(program, has_topic=True), [PostGis(), GeoPackage("copy.gpkg")]).play(steps.split())
