"""Exceptions. The native library raises them by these names."""

from typing import Any


class Error(Exception):
    """Base of all exceptions of geoclaim."""

    def __str__(self) -> str:
        return str(self.args[0]) if self.args else ""


class ConfigurationError(Error, ValueError):
    """An argument is wrong, the topic does not exist, or a permission is missing."""


class UnavailableError(Error, ConnectionError):
    """The broker, the store or the database does not answer. The call can be repeated."""


class InputError(Error, ValueError):
    """The data cannot be published as it is. The call has deleted nothing, but can have published other rows.

    `row` is the position of the first bad row or feature, from 0 as in `iloc`; None if no single row is the cause.
    """

    def __init__(self, message: str, row: int | None = None) -> None:
        super().__init__(message, row)
        self.row = row


class IncompleteError(Error):
    """The call has ended, but features are missing. `result` is what it would have returned."""

    def __init__(self, message: str, result: Any = None) -> None:
        super().__init__(message)
        self.result = result
