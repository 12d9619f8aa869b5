"""`tests/long/histories` plays more of these."""

import pytest

from patch_history import PatchHistory, RoutedPatchHistory
from seeds import seeds


@pytest.mark.parametrize("seed", seeds(1))
def test_each_copy_equals_its_source_without_a_dead_letter(program, seed):
    PatchHistory(program, seed).play()


@pytest.mark.kafka
@pytest.mark.parametrize("seed", seeds(1))
def test_each_copy_behind_a_router_equals_its_source_without_a_dead_letter(program, seed):
    RoutedPatchHistory(program, seed).play()
