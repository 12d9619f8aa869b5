"""`tests/long/router-histories` plays more of these."""

import os

import pytest

from router_history import RouterHistory

FIRST_SEED = int(os.environ.get("GEOCLAIM_TEST_ROUTER_FIRST_SEED", "0"))
COUNT = int(os.environ.get("GEOCLAIM_TEST_ROUTER_HISTORIES", "1"))


@pytest.mark.kafka
@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + COUNT))
def test_each_regional_copy_equals_the_source_within_its_area(program, seed):
    RouterHistory(program, seed).play()
