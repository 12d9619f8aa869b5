"""Fixtures. `tests/long/windows` runs these tests, with the program for Windows in TEST_PROGRAM."""

import os
import subprocess
from pathlib import Path

import pytest

from dataset import Dataset
from places import Directory
from program import PATIENCE, Program, tool

WINE = Path(os.environ["WINEPREFIX"])


@pytest.fixture
def program(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return Program(tmp_path)


@pytest.fixture
def linux(program):
    """Runs the program for Linux in the same folder."""
    return Program(program.folder, os.environ["TEST_LINUX_PROGRAM"])


@pytest.fixture
def dataset(program):
    dataset = Dataset(program, Directory(program.folder / "store"))
    dataset.push()
    return dataset


@pytest.fixture(params=["unc", "mapped_drive", "fuse"])
def share(request, program, linux):
    """Yields a program, its name for a network share, and the folder that the share serves."""
    folder = program.folder / "served"
    folder.mkdir()
    if request.param == "fuse":
        mounted = program.folder / "mounted"
        mounted.mkdir()
        tool("bindfs", "--no-allow-other", folder, mounted)
        yield linux, f"{mounted}/", folder
        subprocess.run(["fusermount", "-uz", mounted], check=True, timeout=PATIENCE)
        return
    link = WINE / ("dosdevices/unc/server/Karten Süd" if request.param == "unc" else "dosdevices/n:")
    link.parent.mkdir(parents=True, exist_ok=True)
    link.unlink(missing_ok=True)
    link.symlink_to(folder)
    yield program, "\\\\server\\Karten Süd\\" if request.param == "unc" else "N:\\", folder
    link.unlink()
