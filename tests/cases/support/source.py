"""The table of a history: it changes at random, and has many spellings."""

import json
import math
from dataclasses import dataclass, replace

import shapely

from copies import canonical

VALUES = {
    "text": ["", "a", "Zürich", 'it\'s "so"\n', "007", "北京", "x" * 70],
    "whole": [0, 1, -7, 40_000, 2**40],
    "huge": [2**53, 2**53 + 1, -(2**63), 2**63 - 1],
    "decimal": [0.1, 1, -2.5, 1e-9, 0.30000000000000004, 40_000],
    "boolean": [True, False],
    "nested": [{"b": 1, "a": [2, {"z": 0.5, "y": "é"}]}, {"b": 2**53 + 1}, {"b": 2**53}, [1, "two", None], [], {}],
}
# The value of the first row, which is never deleted and never null. It decides the type and the place of a column.
FIRST = {"text": "first", "whole": 3, "huge": 2**53 + 1, "decimal": 0.5, "boolean": True, "nested": {"a": 1}}
AREAS = [None, (8, 47, 8.5, 47.5), (8.25, 47.25, 9, 48), (8.6, 47, 9, 47.4), (7, 46, 10, 49), (20, 10, 21, 11)]


@dataclass(frozen=True)
class Source:
    """`ids` is "text" or "whole" for the member `id`, or "column" for the property `code`. Only `geom` can be None."""

    ids: str
    shapes: tuple
    columns: dict
    rows: dict
    serial: int = 0

    @classmethod
    def new(cls, random):
        columns = {"name": "text", "version": "whole"} | {kind: kind for kind in random.sample(sorted(VALUES), 4)}
        shapes = random.choice([("Point",), ("Polygon",), ("Point", "LineString", "Polygon")])
        source = cls(random.choice(["text", "whole", "column"]), shapes, columns, {})
        first = {name: FIRST[kind] for name, kind in columns.items()} | {"geom": geometry(random, shapes)}
        source = replace(source, rows={source.id(0): first}, serial=1)
        for _ in range(random.choice([3, 20, 60])):
            source = source.with_new_row(random)
        return source

    def id(self, number):
        return number if self.ids == "whole" else f"f/{number}"

    def random_row(self, random):
        row = {name: random.choice(VALUES[kind]) for name, kind in self.columns.items() if random.random() < 0.8}
        if random.random() < 0.05:
            # This makes a stored body, also of a point.
            row["name"] = random.randbytes(3000).hex()
        return row | {"geom": geometry(random, self.shapes) if random.random() < 0.9 else None}

    def with_new_row(self, random):
        # Sometimes, an id that was deleted returns.
        number = random.randrange(1, self.serial) if self.serial > 1 and random.random() < 0.3 else self.serial
        return replace(self, rows=self.rows | {self.id(number): self.random_row(random)}, serial=self.serial + 1)

    def with_other_rows(self, random):
        source = self
        for _ in range(random.choice([1, 1, 3, 8, 40])):
            rows, action = dict(source.rows), random.choice(["add", "add", "delete", "move", "value", "all"])
            if action == "add" or len(rows) == 1:
                source = source.with_new_row(random)
                continue
            key, other = random.choice(list(rows)[1:]), self.random_row(random)
            if action == "delete":
                del rows[key]
            elif action == "all":
                rows[key] = other
            else:
                name = "geom" if action == "move" else random.choice(list(self.columns))
                rows[key] = {it: row[it] for it in [*self.columns, "geom"] if it in (row := other if it == name else rows[key])}
            source = replace(source, rows=rows)
        return source

    def with_other_columns(self, random):
        columns, rows = dict(self.columns), {key: dict(row) for key, row in self.rows.items()}
        name = random.choice(list(columns)[1:] or [None])
        action = random.choice(["add", "drop", "retype"]) if name else "add"
        if action == "add":
            name, kind = f"c{self.serial}", random.choice(sorted(VALUES))
            columns[name], share = kind, random.choice([0, 0.8])
        elif action == "retype":
            # Whole numbers keep their values as decimals, so that only the schema tells of the change.
            kind = "decimal" if columns[name] == "whole" else "text"
            columns[name], share = kind, None if kind == "decimal" else 0.8
        else:
            del columns[name]
            share = 0
        for row in rows.values() if share is not None else []:
            row.pop(name, None)
            if random.random() < share:
                row[name] = random.choice(VALUES[kind])
        if name in columns:
            rows[self.id(0)][name] = FIRST[kind]
        return replace(self, columns=columns, rows=rows, serial=self.serial + 1)

    def keeps_columns_of(self, other):
        return all(self.columns.get(name) in (kind, kind == "whole" and "decimal") for name, kind in other.columns.items())

    def within(self, area):
        box = area and shapely.box(*area)
        return {key: row for key, row in self.rows.items() if not area or (row["geom"] and box.intersects(row["geom"]))}

    def cells(self, area):
        """Returns the rows as a table has them."""
        cell = lambda kind, value: canonical(value) if kind == "nested" and value is not None else value  # noqa: E731
        return {
            key: {name: cell(kind, row.get(name)) for name, kind in self.columns.items()} | {"geom": row["geom"]}
            for key, row in self.within(area).items()
        }

    def lines(self, random, is_known):
        """Until a dataset has the columns, the order of the properties and the spelling of numbers decide what they are."""
        lines = {}
        for key, row in random.sample(list(self.rows.items()), len(self.rows)):
            values = {name: row.get(name) for name in self.columns if name in row or random.random() < 0.5}
            values = ({"code": key} if self.ids == "column" else {}) | values
            feature = {"type": "Feature"} | ({} if self.ids == "column" else {"id": key})
            feature["properties"] = respelled(values, random) if is_known else values
            # `test_guards.py` has the spelling of a column of whole numbers.
            feature["properties"] |= {it: row[it] for it in row if self.columns.get(it) == "whole"}
            feature["geometry"] = row["geom"] and row["geom"].__geo_interface__
            separators = random.choice([(",", ":"), (", ", ": ")])
            lines[key] = json.dumps(feature, separators=separators, ensure_ascii=random.random() < 0.5) + "\n"
        return lines


def respelled(value, random):
    if isinstance(value, dict):
        return {name: respelled(value[name], random) for name in random.sample(list(value), len(value))}
    if isinstance(value, list):
        return [respelled(it, random) for it in value]
    return float(value) if type(value) is int and abs(value) < 2**50 and random.random() < 0.3 else value


def geometry(random, shapes):
    """Returns a geometry near Zurich. One with 300 positions is a stored body."""
    x, y, radius = random.uniform(8, 9), random.uniform(47, 48), random.choice([0.001, 0.2])
    count = random.choice([3, 3, 5, 5, 8, 300])
    angles = [2 * math.pi * n / count for n in range(count)]
    ring = [(x + radius * math.cos(it), y + radius * math.sin(it)) for it in angles]
    shape = random.choice(shapes)
    return shapely.Point(x, y) if shape == "Point" else getattr(shapely, shape)(ring)
