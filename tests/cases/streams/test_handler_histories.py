"""`tests/long/histories` plays more of these, each with all steps."""

import pytest

from handler_history import HandlerHistory
from seeds import seeds


@pytest.mark.kafka
@pytest.mark.parametrize("seed", seeds(1))
def test_each_table_equals_the_source_or_its_job_says_why_not(program, seed):
    HandlerHistory(program, seed).play()
