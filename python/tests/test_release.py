"""The module keeps the names and signatures of its releases. See tests/compatibility/README.md."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

FIXTURES = Path(__file__).parents[2] / "tests/compatibility"


@pytest.mark.parametrize("release", ["2e0710a", "e1a5237"])
def test_no_name_argument_or_default_is_lost(release: str) -> None:
    released = (FIXTURES / release / "python.txt").read_text().splitlines()
    found = subprocess.check_output([sys.executable, "-B", FIXTURES / "record.py", "signatures"], text=True).splitlines()
    assert "Connection.publish has partitions=6" in released
    assert [line for line in released if line not in found] == []
