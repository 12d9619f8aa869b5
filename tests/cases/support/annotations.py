"""Histories of a user who builds on a copy, while the key of the source changes.

Each parcel has a name that never changes and is never its id. So the name tells whether a value has kept its feature.
"""

import json
from decimal import Decimal
from random import Random

import pyarrow as pa
import pyarrow.parquet
import shapely

from copies import GeoPackage, PostGis

PLACE = ["--store=store", "--topic=parcels"]
TYPES = {
    "int32": (pa.int32(), int),
    "int64": (pa.int64(), int),
    "double": (pa.float64(), float),
    "decimal": (pa.decimal128(12, 0), Decimal),
    "text": (pa.string(), str),
}
GEO = {
    "version": "1.1.0",
    "primary_column": "geometry",
    "columns": {"geometry": {"encoding": "WKB", "geometry_types": ["Point"]}},
}

TRIGGERS = {
    GeoPackage: "CREATE TRIGGER audit AFTER DELETE ON parcels BEGIN INSERT INTO gone VALUES (OLD.name); END",
    PostGis: """CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql
        AS 'BEGIN INSERT INTO gone VALUES (OLD.name); RETURN NULL; END';
        CREATE TRIGGER audit AFTER DELETE ON parcels FOR EACH ROW EXECUTE FUNCTION audit()""",
}


class Cadastre:
    """A source with two numberings, `a` and `b`, which give the same numbers to different parcels."""

    def __init__(self, program, random, count=12):
        self.program, self.random = program, random
        self.rows, self.serial = {}, 0
        # The numbering of the ids, their column or None for the member `id`, and their type.
        self.numbering, self.column, self.type = "a", "id", "int64"
        self.has_numberings = False
        for _ in range(count):
            self.add()

    def add(self, code=None):
        self.serial += 1
        point = shapely.Point(self.random.uniform(8, 9), self.random.uniform(47, 48))
        row = {"a": self.serial * 2, "b": (self.serial ^ 1) * 2, "code": code or f"c{self.serial}", "size": 1, "geom": point}
        self.rows[f"Parcel {self.serial}"] = row

    def push(self):
        plain = ["code", "size", *["a", "b"] * self.has_numberings]
        columns = {"name": list(self.rows)} | {name: [row[name] for row in self.rows.values()] for name in plain}
        ids, shapes = [row[self.numbering] for row in self.rows.values()], [row["geom"] for row in self.rows.values()]
        kind, convert = TYPES[self.type]
        if self.column:
            columns[self.column] = pa.array(map(convert, ids), kind)
            table = pa.table(columns | {"geometry": shapely.to_wkb(shapes)})
            pyarrow.parquet.write_table(
                table.replace_schema_metadata({"geo": json.dumps(GEO)}), self.program.folder / "t.parquet"
            )
            source = ["t.parquet", "--id-property", self.column]
        else:
            with open(self.program.folder / "t.geojsonl", "w") as file:
                for at, (key, shape) in enumerate(zip(ids, shapes, strict=True)):
                    feature = {"type": "Feature", "id": f"way/{key}" if self.type == "text" else key}
                    feature["properties"] = {name: values[at] for name, values in columns.items()}
                    print(json.dumps(feature | {"geometry": shape.__geo_interface__}), file=file)
            source = ["t.geojsonl", "--id=member"]
        return self.program.push(*source, *PLACE, "--allow-schema-change", "--max-delete=100%")


class User:
    """Has a column, a unique index, a trigger and a referring table on a copy."""

    def __init__(self, copy):
        self.copy, self.is_file = copy, isinstance(copy, GeoPackage)
        self.noted, self.gone = set(), []
        key, kind = self.key()
        copy.execute("ALTER TABLE parcels ADD COLUMN note TEXT")
        copy.execute("CREATE UNIQUE INDEX codes ON parcels (code)")
        copy.execute("CREATE TABLE gone (name TEXT)")
        copy.execute(TRIGGERS[type(copy)])
        copy.execute(f'CREATE TABLE visits (parcel {kind} UNIQUE REFERENCES parcels ("{key}") ON DELETE CASCADE, name TEXT)')

    def key(self):
        if self.is_file:
            return self.copy.query("SELECT name, type FROM pragma_table_info('parcels') WHERE pk")[0]
        return self.copy.query("""SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute JOIN pg_index
            ON (attrelid, attnum) = (indrelid, indkey[0]) WHERE indisprimary AND attrelid = 'parcels'::regclass""")[0]

    def target(self):
        """Returns the column that the foreign key names."""
        if self.is_file:
            [(name,)] = self.copy.query("""SELECT "to" FROM pragma_foreign_key_list('visits')""")
        else:
            [(name,)] = self.copy.query("""SELECT attname FROM pg_attribute JOIN pg_constraint
                ON (attrelid, attnum) = (confrelid, confkey[1]) WHERE conrelid = 'visits'::regclass""")
        return name

    def annotate(self, names):
        listed = ", ".join(f"'{it}'" for it in ["", *names] if it not in self.noted)
        self.copy.execute(f"UPDATE parcels SET note = 'on ' || name WHERE name IN ({listed})")
        self.copy.execute(f'INSERT INTO visits SELECT "{self.target()}", name FROM parcels WHERE name IN ({listed})')
        self.noted |= set(names)

    def names(self):
        return [name for (name,) in self.copy.query("SELECT name FROM parcels")]

    def state(self):
        return self.copy.read("parcels"), sorted(self.copy.query("SELECT * FROM visits"), key=str)

    def assert_follows(self, before, source):
        """Checks the copy after a pull. `before` has the names that it had."""
        self.gone += [name for name in before if name not in source.rows]
        self.noted &= source.rows.keys()
        found = {
            name: (row["code"], row["size"], row["geom"], row["note"])
            for name, row in self.copy.read("parcels").by("name").items()
        }
        note = lambda name: f"on {name}" if name in self.noted else None  # noqa: E731
        assert found == {name: (row["code"], row["size"], row["geom"], note(name)) for name, row in source.rows.items()}
        visits = f'SELECT visits.name AS visited, parcels.name FROM visits JOIN parcels ON parcel = parcels."{self.target()}"'
        assert sorted(self.copy.query(visits)) == [(name, name) for name in sorted(self.noted)]
        assert sorted(name for (name,) in self.copy.query("SELECT name FROM gone")) == sorted(self.gone)
        indexes = "SELECT name FROM sqlite_master" if self.is_file else "SELECT indexname FROM pg_indexes"
        assert ("codes",) in self.copy.query(indexes)
        self.copy.assert_indexed("parcels")
        if self.is_file:
            # SQLite refuses this for a foreign key to a column that is not unique.
            self.copy.query("PRAGMA foreign_key_check(visits)")


class Annotations:
    def __init__(self, seed, program, copy):
        self.random, self.program, self.copy = Random(seed), program, copy
        self.source = Cadastre(program, self.random)
        self.source.has_numberings = self.random.random() < 0.5
        self.source.column = self.random.choice(["id", "fid", None])
        self.source.push()
        program.pull(copy, *PLACE)
        self.user = User(copy)
        self.annotate()

    def annotate(self):
        names = sorted(self.user.names())
        self.user.annotate(self.random.sample(names, len(names) // 2))

    def pull(self, *command):
        before = self.user.names()
        self.program.run(*command or ["pull"], self.copy)
        self.user.assert_follows(before, self.source)

    def repair(self):
        self.pull("verify", "--repair", "--sink")

    def change_rows(self):
        rows = self.source.rows
        one, other, leaving, growing = self.random.sample(sorted(rows), 4)
        rows[one]["code"], rows[other]["code"] = rows[other]["code"], rows[one]["code"]
        rows[growing]["size"] += 1
        self.source.add(code=rows.pop(leaving)["code"])
        self.source.push()

    def change_key(self, **parts):
        """The copy is at most one such change behind, and the parcels that it has are still those of the source."""
        self.pull()
        vars(self.source).update(parts)
        self.source.push()
        self.pull()

    def change_type(self):
        self.change_key(type=self.random.choice(sorted(TYPES)))

    def change_name(self):
        self.change_key(column=self.random.choice(["id", "gid", "fid", None]))

    def change_column(self):
        numbering = "b" if self.source.numbering == "a" else "a"
        self.change_key(numbering=numbering, column=numbering)

    def play(self):
        weights = {"change_rows": 3, "annotate": 1, "repair": 1, "change_type": 3, "change_name": 3, "change_column": 2}
        steps = self.random.choices(list(weights), list(weights.values()), k=7)
        for at, step in enumerate([*steps, "pull"]):
            try:
                getattr(self, step)()
            except Exception as error:
                error.add_note(f"step {at} of {steps}; key: {self.source.numbering}, {self.source.column}, {self.source.type}")
                raise
        self.program.run("verify", "--sink", self.copy)
