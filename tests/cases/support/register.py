"""A source with private columns and tables, and with each kind of key. It knows what the commands so far have withheld."""

import struct
from dataclasses import dataclass, field

import shapely

from advice import values
from copies import GeoPackage
from oracles import MARKER, change
from town import DOCTYPE, EPSG, NAME, STYLE_COLUMNS, literal, options, place_of, quoted, write

# The integer columns and the primary key of each kind of table. An export numbers `fid` anew, unless it is the "serial" key.
KEYS = {
    "serial": (["fid"], "fid"),
    "named": (["fid", "nr"], "fid"),
    "pair": (["block", "lot"], "block, lot"),
    "named pair": (["fid", "block", "lot"], "fid"),
    "undeclared": (["id"], None),
    "private": ([], "ssn"),
    "position": ([], None),
}
ID_OPTIONS = {"named": "--id-property={0}.nr", "named pair": "--id-columns={0}.block,{0}.lot"}
CONNECTIONS = [
    f"dbname='gis' user='clerk' password='{MARKER}' table=uses",
    f"MSSQL:server=db;UID=clerk;PWD={MARKER};database=gis",
    f"OCI:clerk/{MARKER}@db",
    f"https://maps.example.org/uses.json?token={MARKER}",
    f"https://maps.example.org/wfs?service=WFS&authkey={MARKER}",
]


@dataclass
class Sheet:
    """A table. `sizes` has a public value by the number of each feature. The column `name` tells the features apart."""

    key: str
    serial: int
    sizes: dict
    texts: list
    withheld: set = field(default_factory=set)
    is_withheld: bool = True
    # Whether --columns has listed its columns, which withholds later ones too.
    is_listed: bool = False
    is_present: bool = True
    # Whether a release has had it under this name, so that the dataset knows its ids.
    is_known: bool = False
    repeats_id: bool = False
    connection: str = None

    def public_columns(self):
        return [*(it for it in KEYS[self.key][0] if it != "fid"), "name", "size"]

    def hides(self, column):
        return self.is_withheld or column in self.withheld


def tag(table, column):
    """Returns a text that each value of a column has, also while it is public."""
    return f"~{table}~{column}~"


def shape_of(number):
    """Each fifth feature has a stored body."""
    x, y = place_of(number)
    return shapely.segmentize(shapely.box(x, y, x + 64, y + 64), 64 if number % 5 else 4)


class Register:
    def __init__(self, sheets):
        self.sheets = sheets
        self.is_new = True

    def present(self):
        return {name: it for name, it in self.sheets.items() if it.is_present}

    def withheld_tags(self):
        return [tag(name, column).encode() for name, it in self.present().items() for column in it.texts if it.hides(column)]

    def obey(self, args):
        """Applies the rule: only an option that names a table or a column, or asks for all columns, releases it."""
        for name, sheet in self.present().items():
            kept = columns_in(args, "--columns", name)
            dropped = columns_in(args, "--drop-columns", name)
            if tables := values(args, "--tables"):
                sheet.is_withheld = name not in tables
            if name in values(args, "--add-tables") or ("--all-tables" in args and (self.is_new or kept or dropped)):
                sheet.is_withheld = False
            if "*" in kept or "--all-columns" in args:
                sheet.withheld = set()
                sheet.is_listed = False
            elif kept:
                sheet.withheld = set(sheet.texts) - kept
                sheet.is_listed = True
            sheet.withheld |= dropped
        self.is_new = False

    def id_options(self, args):
        """Returns the options for the ids of the tables that a command releases for the first time."""
        new = {name: it for name, it in self.present().items() if not (it.is_known or it.is_withheld)}
        return [ID_OPTIONS[it.key].format(name) for name, it in new.items() if it.key in ID_OPTIONS and not names_ids(args, name)]

    def write(self, source):
        write(source, {})
        is_file = isinstance(source, GeoPackage)
        script = [line for name, it in self.present().items() for line in statements(name, it, is_file)]
        script = ";\n".join(["BEGIN", *script, "COMMIT;"])
        if is_file:
            change(source, script)
        else:
            source.run(script)


def columns_in(args, option, table):
    return {it.removeprefix(f"{table}.") for it in values(args, option) if it.startswith(f"{table}.")}


def names_ids(args, table):
    rules = [it for it in values(args, "--table-id") if it.startswith(f"{table}=")]
    return rules or columns_in(args, "--id-property", table) or columns_in(args, "--id-columns", table)


def statements(name, sheet, is_file):
    target = quoted(name) if is_file else f"{NAME}.{quoted(name)}"
    keys, primary = KEYS[sheet.key]
    columns = [f"{it} INTEGER" for it in [*keys, "size"]] + [f"{it} TEXT" for it in ["name", *sheet.texts]]
    columns.append("geom POLYGON" if is_file else f"geom geometry(Polygon, {EPSG})")
    yield f"CREATE TABLE {target} ({', '.join(columns + [f'PRIMARY KEY ({primary})'] * bool(primary))})"
    for position, (number, size) in enumerate(sorted(sheet.sizes.items()), 1):
        ids = {"fid": number if sheet.key == "serial" else position, "nr": number + 100, "block": number // 3, "lot": number % 3}
        ids["id"] = 1 if sheet.repeats_id and position <= 2 else number + 1
        texts = [f"{MARKER * sheet.hides(it)}{tag(name, it)}{number}" for it in sheet.texts]
        row = map(literal, [*map(ids.get, keys), size, f"F{sheet.serial}-{number}", *texts])
        shape = shape_of(number).wkb_hex
        geometry = f"x'47500001{struct.pack('<i', EPSG).hex()}{shape}'" if is_file else literal(shape)
        yield f"INSERT INTO {target} VALUES ({', '.join(row)}, {geometry})"
    if is_file:
        yield f"INSERT INTO gpkg_contents (table_name, data_type, srs_id) VALUES ('{name}', 'features', {EPSG})"
        yield f"INSERT INTO gpkg_geometry_columns VALUES ('{name}', 'geom', 'POLYGON', {EPSG}, 0, 0)"
    if sheet.connection:
        config = f'<config><Option type="Map">{options({"LayerSource": sheet.connection})}</Option></config>'
        widget = f'<field name="size"><editWidget type="ValueRelation">{config}</editWidget></field>'
        style = literal(f"{DOCTYPE}<qgis><fieldConfiguration>{widget}</fieldConfiguration></qgis>")
        style = style if is_file else f"XMLPARSE(DOCUMENT {style})"
        place = "'', ''" if is_file else f"current_database(), '{NAME}'"
        yield f"INSERT INTO layer_styles ({STYLE_COLUMNS}) VALUES ({place}, '{name}', 'geom', 'Form', {style}, NULL, true, NULL)"
