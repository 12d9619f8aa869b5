"""A pulled copy in a history, with what it must contain."""

from dataclasses import dataclass, field

import shapely

from copies import GeoPackage
from oracles import NOTE, Notes
from selection import TOLERANCE, Selection
from source import Source

LAYER = "copy"
TYPES = {
    "text": ["TEXT", "text"],
    "whole": ["INTEGER", "bigint"],
    "huge": ["INTEGER", "bigint"],
    "decimal": ["DOUBLE", "REAL", "double precision"],
    "boolean": ["BOOLEAN", "boolean"],
    "nested": ["TEXT", "jsonb"],
}


@dataclass(frozen=True)
class Release:
    digest: str
    number: int
    source: Source


@dataclass(frozen=True)
class Holding:
    """What a copy has pulled, and from where."""

    release: Release
    selection: Selection
    address: list
    is_pinned: bool = False

    def columns(self):
        return self.selection.columns_of(self.release.source)

    def cells(self):
        return self.selection.cells(self.release.source)

    def shape(self):
        return list(self.columns().items()), self.selection.epsg


@dataclass
class Follower:
    copy: object
    holding: Holding = None
    notes: Notes = field(default_factory=Notes)

    def key(self, source):
        return {"column": "code", "text": "id", "whole": "fid" if isinstance(self.copy, GeoPackage) else "id"}[source.ids]

    def arguments(self, goal, goes_back=False):
        """Returns those of a pull, with only the options that the copy does not know."""
        held, args = self.holding, ["pull", self.copy, "--report=json"]
        if held is None or held.address != goal.address:
            args += [*goal.address, "--layer", LAYER]
        pin = held.release if held and held.is_pinned else None
        if goal.is_pinned and goal.release != pin:
            args.append(f"--release={goal.release.number}")
        elif not goal.is_pinned and (pin or goes_back):
            args.append("--release=latest")
        return args + goal.selection.options_after(held.selection if held else Selection())

    def fault(self, table, holding):
        """Returns how a table differs from a holding, or None."""
        if table is None or holding is None:
            return None if table is holding else "the layer is missing" if holding else "the layer exists"
        source, is_file = holding.release.source, isinstance(self.copy, GeoPackage)
        key = self.key(source)
        columns = {"fid": "whole"} if is_file else {}
        columns |= {key: "whole" if source.ids == "whole" else "text"} | holding.columns()
        # PostgreSQL can add a column only at the end.
        order = list if is_file else sorted
        if order(table.columns) != order(columns) or any(table.columns[it] not in TYPES[kind] for it, kind in columns.items()):
            return f"the columns are {table.columns}, not {columns}"
        found = {name: {it: row[it] for it in [*holding.columns(), "geom"]} for name, row in table.by(key).items()}
        expected = holding.cells()
        for name in found.keys() & expected.keys() if holding.selection.epsg else []:
            if shapely.equals_exact(found[name]["geom"], expected[name]["geom"], TOLERANCE):
                found[name]["geom"] = expected[name]["geom"]
        return difference(found, expected)

    def assert_holds(self, *holdings):
        """Reads the copy, which must equal one of the holdings. Returns those that it equals."""
        table = self.copy.read(LAYER)
        if table:
            table.columns.pop(NOTE, None)
        faults = [self.fault(table, it) for it in holdings]
        assert None in faults, f"{self.copy}: {faults}"
        if table:
            self.notes.check(LAYER, self.key(holdings[faults.index(None)].release.source), table.rows)
        return [holding for holding, fault in zip(holdings, faults, strict=True) if fault is None]

    def annotate(self):
        """Gives each third row a note. An integer that the publisher has not named is no lasting id."""
        source = self.holding.release.source
        self.notes.write(self.copy, LAYER, self.key(source), self.copy.read(LAYER).rows[1::3], source.ids != "whole")

    def keys(self):
        """Returns the keys of the rows of a GeoPackage by their ids."""
        if self.holding is None or not isinstance(self.copy, GeoPackage):
            return {}
        return self.copy.read(LAYER).values("fid", self.key(self.holding.release.source))


def difference(found, expected):
    for key in [*expected, *found]:
        if found.get(key) != expected.get(key):
            return f"row {key!r} is {found.get(key)!s:.600}, not {expected.get(key)!s:.600}"
    return None


def counts(before, after):
    """Returns the numbers of added, changed and deleted rows."""
    changed = sum(1 for key in before.keys() & after.keys() if before[key] != after[key])
    return len(after.keys() - before.keys()), changed, len(before.keys() - after.keys())
