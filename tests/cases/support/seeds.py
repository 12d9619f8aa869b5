"""The seeds of random histories."""

import os


def seeds(usual):
    """Returns those that `tests/long/histories` has drawn, or else the first `usual` numbers."""
    first, end = os.environ.get("GEOCLAIM_HISTORY_SEEDS", f"0..{usual}").split("..")
    return range(int(first), int(end))


def chosen_steps(random, first, others, usual):
    """Returns steps in a random order: the `first` ones, and then some others.

    A test has `usual` steps. `tests/long/histories` plays all, or as many as its option says.
    """
    is_drawn = "GEOCLAIM_HISTORY_SEEDS" in os.environ
    count = int(os.environ.get("GEOCLAIM_HISTORY_STEPS") or len(first) + len(others)) if is_drawn else usual
    steps = (random.sample(first, len(first)) + random.sample(others, len(others)))[:count]
    random.shuffle(steps)
    return steps
