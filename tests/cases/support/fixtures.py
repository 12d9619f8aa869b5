"""Plugin of pytest with the fixtures of `datasets`, `streams` and `docs`. `tests/runner/components.py` explains the marks."""

import pytest

pytest.register_assert_rewrite("annotations", "choices", "copies", "dataset", "follower", "history", "mishaps")
pytest.register_assert_rewrite("custody", "custody_history", "database_history", "oracles", "regional", "router_history", "town")
pytest.register_assert_rewrite("coasts", "followed_database", "followed_table", "guides", "handler_history", "patch_history")

from copies import GeoPackage, PostGis  # noqa: E402
from dataset import Dataset  # noqa: E402
from places import Directory  # noqa: E402
from portal import Portal  # noqa: E402
from program import Program  # noqa: E402
from town import Database, Town  # noqa: E402
from web import WebServer  # noqa: E402


def pytest_itemcollected(item):
    item.add_marker(pytest.mark.program("ogr2ogr"))


@pytest.fixture
def program(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return Program(tmp_path)


@pytest.fixture
def dataset(program):
    """Ten parcels in a directory, as release 1."""
    dataset = Dataset(program, Directory(program.folder / "store"))
    dataset.push()
    return dataset


@pytest.fixture
def file(program):
    return GeoPackage("copy.gpkg")


@pytest.fixture(params=["gpkg", pytest.param("postgis", marks=pytest.mark.postgis)])
def copy(request, file):
    return file if request.param == "gpkg" else PostGis(has_extension=True)


@pytest.fixture
def web(program):
    """Serves the folder `store`."""
    with WebServer(program.folder / "store") as server:
        yield server


@pytest.fixture
def portal(program):
    """An ArcGIS service. geoclaim waits for it 500 times shorter than usual."""
    program.env["GEOCLAIM_TEST_SPEED"] = "500"
    with Portal() as portal:
        yield portal
    assert not list(program.folder.glob("geoclaim-*")), "a download has remained"


@pytest.fixture
def town(program):
    """Five tables in a GeoPackage, which are not yet pushed."""
    return Town(program)


@pytest.fixture(params=["gpkg", pytest.param("postgis", marks=pytest.mark.postgis)])
def office(request, file):
    """A copy for the town."""
    return file if request.param == "gpkg" else Database()


@pytest.fixture(params=["from_gpkg", pytest.param("from_postgis", marks=pytest.mark.postgis)])
def any_town(request, program):
    return Town(program, Database() if request.param == "from_postgis" else None)
