"""The parts of `tests/run`."""

import os
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
USER_CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
# The folder into which `tests/setup` installs.
CACHE = Path(os.environ.get("GEOCLAIM_CACHE") or USER_CACHE / "geoclaim").resolve()
