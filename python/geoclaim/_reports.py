"""Results of the calls. They have the fields of the command's `--report json`."""

import json
from typing import TypeVar

R = TypeVar("R", bound="Report")


class Report:
    """Counts of a call. `vars(report)` has all of them; the subclasses name the main ones."""

    seconds: float

    @classmethod
    def _parse(cls: type[R], text: str) -> R:
        report = cls()
        vars(report).update(json.loads(text))
        return report

    def __repr__(self) -> str:
        shown = (f"{name}={getattr(self, name)!r}" for name in type(self).__annotations__)
        return f"{type(self).__name__}({', '.join(shown)})"


class Published(Report):
    """Result of `publish` and `delete`. The last three counts are None unless the data was compared with the topic.

    For several tables, the counts are sums, and `tables` has a dict for each.
    """

    read: int
    published: int
    deleted: int
    added: int | None = None
    changed: int | None = None
    unchanged: int | None = None

    @classmethod
    def _of_tables(cls, text: str) -> Published:
        tables = json.loads(text)
        report = cls()
        vars(report).update(tables=tables, seconds=max(table["seconds"] for table in tables))
        for name in cls.__annotations__:
            if all(name in table for table in tables):
                setattr(report, name, sum(table[name] for table in tables))
        return report


class Pushed(Report):
    """Result of `push`. An input without changes makes no new release. With named tables, `tables` has a dict for each."""

    release: int
    is_new: bool
    features: int
    added: int
    changed: int
    deleted: int
    unchanged: int


class Pulled(Report):
    """Result of `pull`: the release that the layer has now, and the rows that have changed.

    With named tables, `tables` has a dict for each.
    """

    layer: str
    release: int
    added: int
    changed: int
    deleted: int
    bytes_downloaded: int


class ReadReport(Report):
    """Result of `export`, and report of `read`. `snapshot_time` is set if the connection has only a store."""

    features: int
    snapshot_time: str | None
    release: int | None = None
    snapshot_bytes: int
    bytes_fetched: int


class Consumed(Report):
    """Result of `consume`: numbers of events. `discarded` ones were outside the areas."""

    consumed: int
    applied: int
    left: int
    discarded: int
    dead_lettered: int
    other_owners: list[dict[str, object]]


class Verified(Report):
    """Result of `verify`. It is true if the copy is equal. `examples` has ids, each with its difference."""

    is_equal: bool
    equal: int
    missing: int
    extra: int
    different: int
    repaired: int
    examples: dict[str, str]
    index_flaw: str | None
    column_flaws: list[dict[str, str | None]]
    other_owners: list[dict[str, object]]

    def __bool__(self) -> bool:
        return self.is_equal
