"""A few of the histories with several tables that `tests/long/histories` runs. A shuffled one has every kind of step."""

from random import Random

import pytest

from database_history import WEIGHTS, DatabaseHistory, play
from seeds import seeds
from town import Database


def shuffled(seed):
    steps = [*WEIGHTS, "pull", "pull"]
    return Random(seed).sample(steps, len(steps))


@pytest.mark.parametrize("seed", range(2))
def test_a_copy_is_the_offered_release_whatever_tables_came_and_went(seed, program, file):
    DatabaseHistory(seed, program, [file]).play(shuffled(seed))


@pytest.mark.postgis
@pytest.mark.parametrize("seed", seeds(1))
def test_so_are_two_copies_after_random_steps(seed, tmp_path):
    play(seed, tmp_path)


@pytest.mark.postgis
def test_so_is_a_copy_in_postgis(program):
    DatabaseHistory(3, program, [Database()]).play(shuffled(3))
