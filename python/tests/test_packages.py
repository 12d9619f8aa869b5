"""The wheel and the archive that `packaging/build` has put into TEST_PACKAGES."""

import os
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest


def package(pattern: str) -> Path:
    (path,) = Path(os.environ["TEST_PACKAGES"]).glob(pattern)
    return path


def run_bare(*command: str | Path) -> str:
    """Runs a command without any variable, so that it finds no compiler and none of the optional packages."""
    return subprocess.run(
        command, env={"PATH": ""}, check=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ).stdout


def unpack_archive() -> None:
    subprocess.run(["tar", "-xzf", package("*.tar.gz"), "--strip-components=1"], check=True)


def test_the_module_needs_no_other_package() -> None:
    script = """import importlib.util, geoclaim
assert not importlib.util.find_spec('pyarrow')
topic = geoclaim.connect(local='data')
topic.publish({'type': 'Feature', 'id': 'a', 'geometry': {'type': 'Point', 'coordinates': [1, 2]}})
print([feature['id'] for feature in topic.read((0, 0, 3, 3))])"""
    assert run_bare(sys.executable, "-c", script) == "['a']\n"


@pytest.mark.parametrize("source", ["wheel", "archive"])
def test_the_program_runs_the_demo_without_a_compiler(source: str) -> None:
    if source == "archive":
        unpack_archive()
    program = Path("geoclaim").resolve() if source == "archive" else Path(sys.executable).with_name("geoclaim")
    assert "geoclaim-demo/map.html" in run_bare(program, "demo")
    assert Path("geoclaim-demo/map.html").is_file()


def test_the_packages_have_their_licenses_manuals_and_completions() -> None:
    unpack_archive()
    for name in ["LICENSE-MIT", "man/geoclaim-publish.1", "completions/geoclaim.zsh"]:
        assert Path(name).is_file()
    licenses = Path("LICENSE-THIRD-PARTY").read_text()
    for part in ["librdkafka/LICENSE", "curl/COPYING", "zlib/LICENSE", "zstd/LICENSE", "SQLite", "Leaflet", "IOGP"]:
        assert part in licenses
    with zipfile.ZipFile(package("*.whl")) as wheel:
        assert any(name.endswith("licenses/LICENSE-THIRD-PARTY") for name in wheel.namelist())
