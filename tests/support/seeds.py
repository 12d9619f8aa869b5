"""The seeds of random histories."""

import os


def seeds(usual):
    """Returns those that `tests/long/histories` has drawn, or else the first `usual` numbers."""
    first, end = os.environ.get("GEOCLAIM_HISTORY_SEEDS", f"0..{usual}").split("..")
    return range(int(first), int(end))
