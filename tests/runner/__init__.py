"""Runs the cases of pytest as a part of `tests/run`."""
