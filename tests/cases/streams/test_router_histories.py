"""`tests/long/histories` plays more of these, each with all acts of an operator."""

import os

import pytest

from router_history import RouterHistory
from seeds import seeds


@pytest.mark.kafka
@pytest.mark.parametrize("seed", seeds(1))
def test_each_regional_copy_equals_the_source_within_its_area(program, seed):
    RouterHistory(program, seed).play(is_fixed="GEOCLAIM_HISTORY_SEEDS" not in os.environ)
