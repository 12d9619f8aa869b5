"""`tests/long/patch-histories` plays more of these."""

import os

import pytest

from patch_history import PatchHistory, RoutedPatchHistory

FIRST_SEED = int(os.environ.get("GEOCLAIM_TEST_PATCH_FIRST_SEED", "0"))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("GEOCLAIM_TEST_PATCH_HISTORIES", "1")))


@pytest.mark.parametrize("seed", SEEDS)
def test_each_copy_equals_its_source_without_a_dead_letter(program, seed):
    PatchHistory(program, seed).play()


@pytest.mark.kafka
@pytest.mark.parametrize("seed", SEEDS)
def test_each_copy_behind_a_router_equals_its_source_without_a_dead_letter(program, seed):
    RoutedPatchHistory(program, seed).play()
