"""A town of five related tables, as a GeoPackage or as a schema of PostGIS.

`town.py FOLDER` releases it twice from both, pulls each into both, and prints where the sources and the copies are.
"""

import contextlib
import functools
import json
import os
import sqlite3
import struct
import subprocess
import sys
from dataclasses import dataclass, field
from pathlib import Path
from xml.sax.saxutils import escape, quoteattr

import pyproj
import shapely

from copies import GeoPackage, PostGis, geometry_of_blob
from places import Directory
from program import PATIENCE, Program, wait_until

NAME, EPSG = "town", 25832
LICENCE, ATTRIBUTION = "CC BY 4.0", "© Town of Müllheim & partners"
USES = {1: "Residential", 2: "Commercial", 3: "Industrial", 4: "Parks & gardens"}
COLOURS = {1: "228,26,28,255", 2: "55,126,184,255", 3: "152,78,163,255", 4: "77,175,74,255"}
# The south-west corner. It is on the central meridian, so the streets follow the parallels.
X, Y = 500_000, 5_540_000


@functools.cache
def to_degrees():
    return pyproj.Transformer.from_crs(EPSG, 4326, always_xy=True).transform


def area(west, south, east, north):
    """Returns a box in degrees, from metres beyond the corner of the town."""
    return tuple(round(it, 7) for it in (*to_degrees()(X + west, Y + south), *to_degrees()(X + east, Y + north)))


def aoi(box):
    return f"--aoi={','.join(map(str, box))}"


# The parcels 9 to 12. The border is the middle of a street.
NORTH = area(-10, 230, 1000, 1000)


@dataclass
class Domain:
    """`values` has the labels of an `enum` by their codes, the ends of a `range`, or the pattern of a `glob`."""

    name: str
    kind: str
    values: object
    description: str = ""


@dataclass
class Style:
    name: str
    qml: str
    is_default: bool = True
    sld: str = ""
    ui: str = None


@dataclass
class Relation:
    """A table. `columns` has the types of a GeoPackage. `rows` are by their key, with any geometry in `geom`."""

    key: str
    columns: dict
    rows: dict
    shape: str = None
    geometry_column: str = "the_geom"
    title: str = None
    description: str = ""
    licence: str = None
    attribution: str = None
    aliases: dict = field(default_factory=dict)
    comments: dict = field(default_factory=dict)
    domains: dict = field(default_factory=dict)
    styles: list = field(default_factory=list)
    # The programs whose metadata a GeoPackage has, and further documents by the URI of their standard.
    writers: tuple = ("gdal", "qgis")
    documents: dict = field(default_factory=dict)

    def cells(self, box=None):
        """Returns the rows that a copy of an area has, in the order of their keys."""
        names = [*self.columns, *["geom"] * bool(self.shape)]
        rows = [{self.key: key} | {it: row.get(it) for it in names} for key, row in sorted(self.rows.items())]
        if not (box and self.shape):
            return rows
        in_degrees = lambda shape: shape and shapely.transform(shape, to_degrees(), interleaved=False)  # noqa: E731
        return [it for it in rows if shapely.box(*box).intersects(in_degrees(it["geom"]))]


def place_of(number):
    """Parcels are squares of 100 m, four in a row, between streets of 20 m."""
    return X + (number - 1) % 4 * 120, Y + (number - 1) // 4 * 120


def parcel(number, /, **values):
    x, y = place_of(number)
    kind, shape = (number + (number - 1) // 4) % 4 + 1, shapely.box(x, y, x + 100, y + 100)
    return {"number": f"P-{number}", "kind": kind, "area": number + 0.5, "proprietor": f"Family {number}", "geom": shape} | values


def building(number, **values):
    x, y = place_of(number)
    return {"parcel": f"P-{number}", "floors": number % 5 + 1, "geom": shapely.box(x + 20, y + 20, x + 60, y + 50)} | values


def hydrant(number):
    x, y = place_of(number)
    return {"state": ["working", "broken"][number % 2], "geom": shapely.Point(x + 90, y + 10)}


def inspection(number):
    return {"building": number, "day": f"2026-01-{number:02}", "result": "Passed" if number % 3 else None}


def trees():
    """Returns a table that the town does not have at first."""
    rows = {it: {"species": "Lime", "geom": shapely.Point(place_of(it))} for it in [2, 10]}
    return Relation("fid", {"species": "TEXT"}, rows, "POINT")


def new_tables():
    terms = {"licence": LICENCE, "attribution": ATTRIBUTION}
    tables = {
        "parcels": Relation(
            "fid",
            {"number": "TEXT(40)", "kind": "MEDIUMINT", "area": "REAL", "proprietor": "TEXT(40)"},
            {it: parcel(it) for it in range(1, 13)},
            "POLYGON",
            title="Parcels of the town",
            description="Boundaries as surveyed.",
            aliases={"number": "Parcel number", "kind": "Land use", "proprietor": "Registered holder"},
            comments={"area": "In ares, from the deed", "proprietor": "As in the land register"},
            domains={"kind": Domain("land_uses", "enum", dict(USES), "Kinds of use"), "number": Domain("numbers", "glob", "P-*")},
            **terms,
        ),
        "buildings": Relation(
            "fid",
            {"parcel": "TEXT(40)", "floors": "MEDIUMINT"},
            {it: building(it) for it in range(1, 13)},
            "POLYGON",
            title="Buildings of the town",
            description="Outlines at the ground.",
            comments={"floors": "Without cellars"},
            domains={"floors": Domain("storeys", "range", (1, 40), "What the plan allows")},
            **terms,
        ),
        "hydrants": Relation(
            "fid",
            {"state": "TEXT"},
            {it: hydrant(it) for it in [1, 6, 11, 12]},
            "POINT",
            aliases={"state": "Condition"},
            domains={"state": Domain("states", "enum", {"broken": "Out of order", "working": "In service"})},
            **terms,
        ),
        "uses": Relation("code", {"label": "TEXT(40)"}, {code: {"label": it} for code, it in USES.items()}, **terms),
        "inspections": Relation(
            "id",
            {"building": "INTEGER", "day": "DATE", "result": "TEXT"},
            {it: inspection(it) for it in [1, 2, 3, 9, 10]},
            description="Visits of the fire brigade.",
            **terms,
        ),
    }
    tables["parcels"].styles = [Style("By use", qml(tables["parcels"]), sld=sld("kind"))]
    return tables


# What QGIS writes


DOCTYPE = "<!DOCTYPE qgis PUBLIC 'http://mrcc.com/qgis.dtd' 'SYSTEM'>"
# The dialog of a layer puts this into each style, although no form uses it.
SAMPLE_CODE = """# -*- coding: utf-8 -*-
from qgis.PyQt.QtWidgets import QWidget

def my_form_open(dialog, layer, feature):
\tgeom = feature.geometry()
\tcontrol = dialog.findChild(QWidget, "MyLineEdit")
"""


def options(values):
    return "".join(f'<Option value={quoteattr(str(it))} name={quoteattr(name)} type="QString"/>' for name, it in values.items())


def symbol(name, colour):
    values = {"color": colour, "outline_color": "35,35,35,255", "outline_width": 0.26, "style": "solid"}
    properties = "".join(f'<prop k="{key}" v="{it}"/>' for key, it in values.items())
    return f"""
   <symbol alpha="1" force_rhr="0" name="{name}" type="fill" clip_to_extent="1">
    <data_defined_properties>
     <Option type="Map">{options({"name": ""})}<Option name="properties"/>{options({"type": "collection"})}</Option>
    </data_defined_properties>
    <layer locked="0" enabled="1" pass="0" class="SimpleFill"><Option type="Map">{options(values)}</Option>{properties}</layer>
   </symbol>"""


def widget(domain):
    if not domain or domain.kind != "enum":
        return '<editWidget type="TextEdit"><config><Option/></config></editWidget>'
    pairs = "".join(f'<Option type="Map">{options({label: code})}</Option>' for code, label in domain.values.items())
    config = f'<Option type="Map"><Option name="map" type="List">{pairs}</Option></Option>'
    return f'<editWidget type="ValueMap"><config>{config}</config></editWidget>'


def qml(table, colours=COLOURS, **elements):
    """Returns a style by the column `kind`, with all that QGIS 3.22 saves for each column. `elements` replace or add others."""
    names = [table.key, *table.columns]
    each = lambda entry: "".join(f"\n  {entry(it)}" for it in names) + "\n "  # noqa: E731
    lists = {
        "fieldConfiguration": lambda it: f'<field configurationFlags="None" name="{it}">{widget(table.domains.get(it))}</field>',
        "aliases": lambda it: f'<alias name={quoteattr(table.aliases.get(it, ""))} field="{it}" index="{names.index(it)}"/>',
        "defaults": lambda it: f'<default applyOnUpdate="0" expression="" field="{it}"/>',
        "constraints": lambda it: f'<constraint constraints="0" unique_strength="0" notnull_strength="0" field="{it}"/>',
        "constraintExpressions": lambda it: f'<constraint exp="" field="{it}" desc=""/>',
        "editable": lambda it: f'<field name="{it}" editable="1"/>',
        "labelOnTop": lambda it: f'<field name="{it}" labelOnTop="0"/>',
        "reuseLastValue": lambda it: f'<field name="{it}" reuseLastValue="0"/>',
    }
    columns = each(lambda it: f'<column hidden="0" name="{it}" width="-1" type="field"/>')
    parts = {name: f"<{name}>{each(entry)}</{name}>" for name, entry in lists.items()} | {
        "expressionfields": "<expressionfields/>",
        "attributeactions": "<attributeactions/>",
        "attributetableconfig": f"""<attributetableconfig sortOrder="0" sortExpression="" actionWidgetStyle="dropDown">
  <columns>{columns}<column hidden="1" width="-1" type="actions"/></columns></attributetableconfig>""",
        "conditionalstyles": "<conditionalstyles><rowstyles/><fieldstyles/></conditionalstyles>",
        "editform": '<editform tolerant="1"></editform>',
        "editforminit": "<editforminit/>",
        "editforminitcodesource": "<editforminitcodesource>0</editforminitcodesource>",
        "editforminitfilepath": "<editforminitfilepath></editforminitfilepath>",
        "editforminitcode": f"<editforminitcode><![CDATA[{SAMPLE_CODE}]]></editforminitcode>",
        "editorlayout": "<editorlayout>generatedlayout</editorlayout>",
        "widgets": "<widgets/>",
        "previewExpression": '<previewExpression>"number"</previewExpression>',
        "mapTip": "<mapTip></mapTip>",
    }
    categories = [f'<category label={quoteattr(USES[it])} render="true" value="{it}" symbol="{it - 1}"/>' for it in colours]
    rest = "\n ".join((parts | elements).values())
    return f"""{DOCTYPE}
<qgis labelsEnabled="{int("labeling" in elements)}" styleCategories="AllStyleCategories" version="3.22.16-Białowieża">
 <flags><Identifiable>1</Identifiable><Removable>1</Removable><Searchable>1</Searchable><Private>0</Private></flags>
 <renderer-v2 enableorderby="0" attr="kind" forceraster="0" referencescale="-1" type="categorizedSymbol" symbollevels="0">
  <categories>{"".join(categories)}</categories>
  <symbols>{"".join(symbol(code - 1, it) for code, it in colours.items())}
  </symbols>
  <rotation/>
  <sizescale/>
 </renderer-v2>
 <customproperties><Option/></customproperties>
 <blendMode>0</blendMode>
 <layerOpacity>1</layerOpacity>
 <legend showLabelLegend="0" type="default-vector"/>
 {rest}
 <layerGeometryType>2</layerGeometryType>
</qgis>
"""


def sld(column):
    spaces = 'xmlns="http://www.opengis.net/sld" xmlns:se="http://www.opengis.net/se" xmlns:ogc="http://www.opengis.net/ogc"'
    return f"""<StyledLayerDescriptor {spaces} version="1.1.0">
 <NamedLayer><se:Name>parcels</se:Name><UserStyle><se:FeatureTypeStyle><se:Rule>
  <ogc:Filter><ogc:PropertyIsEqualTo>
   <ogc:PropertyName>{column}</ogc:PropertyName><ogc:Literal>1</ogc:Literal>
  </ogc:PropertyIsEqualTo></ogc:Filter>
  <se:PolygonSymbolizer><se:Fill><se:SvgParameter name="fill">#e41a1c</se:SvgParameter></se:Fill></se:PolygonSymbolizer>
 </se:Rule></se:FeatureTypeStyle></UserStyle></NamedLayer>
</StyledLayerDescriptor>"""


GDAL, QGIS = "http://gdal.org", "http://mrcc.com/qgis.dtd"


def documents_of(table):
    """Returns the metadata of a table in a GeoPackage, by the URI of its standard."""
    found = {}
    if table.licence and "gdal" in table.writers:
        found[GDAL] = f"""<GDALMultiDomainMetadata>
  <Metadata>
    <MDI key="ATTRIBUTION">{escape(table.attribution)}</MDI>
    <MDI key="LICENSE">{escape(table.licence)}</MDI>
  </Metadata>
</GDALMultiDomainMetadata>
"""
    if table.licence and "qgis" in table.writers:
        found[QGIS] = f"""{DOCTYPE}
<qgis version="3.22.16-Białowieża">
  <identifier></identifier>
  <parentidentifier></parentidentifier>
  <language></language>
  <type>dataset</type>
  <title>{escape(table.title or "")}</title>
  <abstract>{escape(table.description)}</abstract>
  <links/>
  <fees></fees>
  <rights>{escape(table.attribution)}</rights>
  <license>{escape(table.licence)}</license>
  <encoding></encoding>
  <extent/>
</qgis>
"""
    return found | table.documents


# A GeoPackage as GDAL and QGIS make it, without the optional spatial index


NOW = "DEFAULT (strftime('%Y-%m-%dT%H:%M:%fZ','now'))"
GEOPACKAGE = f"""
PRAGMA application_id = 1196444487; PRAGMA user_version = 10200; PRAGMA synchronous = OFF; BEGIN;
CREATE TABLE gpkg_spatial_ref_sys (srs_name TEXT NOT NULL, srs_id INTEGER NOT NULL PRIMARY KEY, organization TEXT NOT NULL,
    organization_coordsys_id INTEGER NOT NULL, definition TEXT NOT NULL, description TEXT);
INSERT INTO gpkg_spatial_ref_sys VALUES ('Undefined Cartesian SRS', -1, 'NONE', -1, 'undefined', NULL),
    ('Undefined geographic SRS', 0, 'NONE', 0, 'undefined', NULL);
CREATE TABLE gpkg_contents (table_name TEXT NOT NULL PRIMARY KEY, data_type TEXT NOT NULL, identifier TEXT UNIQUE,
    description TEXT DEFAULT '', last_change DATETIME NOT NULL {NOW}, min_x DOUBLE, min_y DOUBLE, max_x DOUBLE, max_y DOUBLE,
    srs_id INTEGER REFERENCES gpkg_spatial_ref_sys (srs_id));
CREATE TABLE gpkg_geometry_columns (table_name TEXT NOT NULL UNIQUE REFERENCES gpkg_contents (table_name),
    column_name TEXT NOT NULL, geometry_type_name TEXT NOT NULL, srs_id INTEGER NOT NULL REFERENCES gpkg_spatial_ref_sys (srs_id),
    z TINYINT NOT NULL, m TINYINT NOT NULL, PRIMARY KEY (table_name, column_name));
CREATE TABLE gpkg_data_columns (table_name TEXT NOT NULL, column_name TEXT NOT NULL, name TEXT, title TEXT, description TEXT,
    mime_type TEXT, constraint_name TEXT, PRIMARY KEY (table_name, column_name), UNIQUE (table_name, name));
CREATE TABLE gpkg_data_column_constraints (constraint_name TEXT NOT NULL, constraint_type TEXT NOT NULL, value TEXT, min NUMERIC,
    min_is_inclusive BOOLEAN, max NUMERIC, max_is_inclusive BOOLEAN, description TEXT,
    UNIQUE (constraint_name, constraint_type, value));
CREATE TABLE gpkg_metadata (id INTEGER PRIMARY KEY ASC NOT NULL, md_scope TEXT NOT NULL DEFAULT 'dataset',
    md_standard_uri TEXT NOT NULL, mime_type TEXT NOT NULL DEFAULT 'text/xml', metadata TEXT NOT NULL DEFAULT '');
CREATE TABLE gpkg_metadata_reference (reference_scope TEXT NOT NULL, table_name TEXT, column_name TEXT, row_id_value INTEGER,
    timestamp DATETIME NOT NULL {NOW}, md_file_id INTEGER NOT NULL REFERENCES gpkg_metadata (id),
    md_parent_id INTEGER REFERENCES gpkg_metadata (id));
CREATE TABLE gpkg_extensions (table_name TEXT, column_name TEXT, extension_name TEXT NOT NULL, definition TEXT NOT NULL,
    scope TEXT NOT NULL, UNIQUE (table_name, column_name, extension_name));
INSERT INTO gpkg_extensions SELECT column1, NULL, 'gpkg_' || column2, 'http://www.geopackage.org/spec121/#extension_' || column2,
    'read-write' FROM (VALUES ('gpkg_data_columns', 'schema'), ('gpkg_data_column_constraints', 'schema'),
    ('gpkg_metadata', 'metadata'), ('gpkg_metadata_reference', 'metadata'));
CREATE TABLE layer_styles (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, f_table_catalog TEXT(256), f_table_schema TEXT(256),
    f_table_name TEXT(256), f_geometry_column TEXT(256), styleName TEXT(30), styleQML TEXT, styleSLD TEXT, useAsDefault BOOLEAN,
    description TEXT, owner TEXT(30), ui TEXT(30), update_time DATETIME {NOW});
INSERT INTO gpkg_contents (table_name, data_type, identifier, srs_id) VALUES ('layer_styles', 'attributes', 'layer_styles', 0);
"""
STYLE_COLUMNS = (
    "f_table_catalog, f_table_schema, f_table_name, f_geometry_column, styleName, styleQML, styleSLD, useAsDefault, ui"
)


def quoted(name):
    return '"' + name.replace('"', '""') + '"'


def literal(value):
    return "NULL" if value is None else "'" + str(value).replace("'", "''") + "'"


@functools.cache
def definition(epsg):
    return pyproj.CRS(epsg).name, epsg, "EPSG", epsg, pyproj.CRS(epsg).to_wkt("WKT1_GDAL"), None


def constraints_of(domain):
    name, kind, values = domain.name, domain.kind, domain.values
    if kind == "range":
        return [(name, kind, None, values[0], 1, values[1], 1, domain.description)]
    if kind == "glob":
        return [(name, kind, values, None, None, None, None, domain.description)]
    rows = [(f"_{name}_domain_description", "", domain.description)] * bool(domain.description)
    rows += [(name, str(code), label) for code, label in values.items()]
    return [(name, kind, code, None, None, None, None, label) for name, code, label in rows]


def write_geopackage(file, tables):
    file.path.unlink(missing_ok=True)
    with contextlib.closing(sqlite3.connect(file.path, isolation_level=None)) as database:

        def insert(target, *values):
            return database.execute(f"INSERT INTO {target} VALUES ({', '.join('?' * len(values))})", values).lastrowid

        database.executescript(GEOPACKAGE)
        for epsg in [4326, EPSG]:
            insert("gpkg_spatial_ref_sys", *definition(epsg))
        for domain in {it.name: it for table in tables.values() for it in table.domains.values()}.values():
            for row in constraints_of(domain):
                insert("gpkg_data_column_constraints", *row)
        for name, table in tables.items():
            geometry = {table.geometry_column: table.shape} if table.shape else {}
            columns = {table.key: "INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL"} | geometry | table.columns
            database.execute(f"CREATE TABLE {quoted(name)} ({', '.join(f'{quoted(it)} {columns[it]}' for it in columns)})")
            for key, row in table.rows.items():
                blob = row.get("geom") and b"GP\0\1" + struct.pack("<i", EPSG) + row["geom"].wkb
                insert(quoted(name), key, *[blob] * len(geometry), *map(row.get, table.columns))
            kind, system = ("features", EPSG) if table.shape else ("attributes", 0)
            contents = "gpkg_contents (table_name, data_type, identifier, description, srs_id)"
            insert(contents, name, kind, table.title or name, table.description, system)
            if table.shape:
                insert("gpkg_geometry_columns", name, table.geometry_column, table.shape, EPSG, 0, 0)
            for it in table.columns:
                alias, comment, domain = table.aliases.get(it), table.comments.get(it), table.domains.get(it)
                if alias or comment or domain:
                    insert("gpkg_data_columns", name, it, alias, None, comment, None, domain and domain.name)
            for standard, text in documents_of(table).items():
                number = insert("gpkg_metadata (md_standard_uri, metadata)", standard, text)
                insert("gpkg_metadata_reference (reference_scope, table_name, md_file_id)", "table", name, number)
            for it in table.styles:
                values = name, table.geometry_column, it.name, it.qml, it.sld, it.is_default, it.ui
                insert(f"layer_styles ({STYLE_COLUMNS})", "", "", *values)
        database.execute("COMMIT")


# PostGIS


TYPES = {"TEXT(40)": "varchar(40)", "MEDIUMINT": "integer", "INTEGER": "bigint", "REAL": "double precision"}
LAYER_STYLES = """CREATE TABLE IF NOT EXISTS public.layer_styles (id serial PRIMARY KEY, f_table_catalog varchar,
    f_table_schema varchar, f_table_name varchar, f_geometry_column varchar, styleName text, styleQML xml, styleSLD xml,
    useAsDefault boolean, description text, owner varchar(63) DEFAULT CURRENT_USER, ui xml,
    update_time timestamp DEFAULT CURRENT_TIMESTAMP, type varchar)"""


class Database(PostGis):
    """A new database that already has the extension."""

    def __init__(self, url=None):
        if url:
            self.url = url
        else:
            super().__init__(has_extension=True)

    def drop(self):
        Database(os.environ["TEST_POSTGRES"]).execute(f"DROP DATABASE {self.url.rsplit('/', 1)[1]} WITH (FORCE)")

    def wait_for_others(self):
        """The server can still commit what a killed client has sent."""
        others = "datname = current_database() AND backend_type = 'client backend' AND pid <> pg_backend_pid()"
        wait_until(lambda: not self.query(f"SELECT 1 FROM pg_stat_activity WHERE {others}"))

    @contextlib.contextmanager
    def session(self, script):
        """Keeps psql open after a script, or within one that does not end."""
        command = ["psql", "-XqAt", "-v", "ON_ERROR_STOP=1", self.url]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as psql:
            try:
                print(script, file=psql.stdin, flush=True)
                yield psql
            finally:
                psql.kill()

    def run(self, script):
        """Returns the output of a script, which can be long and have commands of psql."""
        command = ["psql", "-XqAt", "-v", "ON_ERROR_STOP=1", self.url]
        run = subprocess.run(command, input=script, capture_output=True, text=True, timeout=PATIENCE)
        assert run.returncode == 0, run.stderr
        return run.stdout


def write_schema(database, tables):
    """Texts with coded values become enums. Only a style has aliases and other coded values."""
    script = ["BEGIN", f"DROP SCHEMA IF EXISTS {NAME} CASCADE", f"CREATE SCHEMA {NAME}", LAYER_STYLES, "DELETE FROM layer_styles"]
    for name, table in tables.items():
        target, columns = f"{NAME}.{quoted(name)}", {table.key: "bigint PRIMARY KEY"}
        for it, kind in table.columns.items():
            columns[it], domain = TYPES.get(kind, kind), table.domains.get(it)
            if kind == "TEXT" and domain and domain.kind == "enum":
                columns[it] = f"{NAME}.{domain.name}"
                script.append(f"CREATE TYPE {columns[it]} AS ENUM ({', '.join(map(literal, domain.values))})")
        columns |= {table.geometry_column: f"geometry({table.shape}, {EPSG})"} if table.shape else {}
        script.append(f"CREATE TABLE {target} ({', '.join(f'{quoted(it)} {columns[it]}' for it in columns)})")
        for row in table.cells():
            row |= {"geom": row["geom"].wkb_hex} if row.get("geom") else {}
            script.append(f"INSERT INTO {target} VALUES ({', '.join(map(literal, row.values()))})")
        lines = [table.description, *[f"Licence: {table.licence}\nAttribution: {table.attribution}"] * bool(table.licence)]
        script.append(f"COMMENT ON TABLE {target} IS " + literal("\n".join(filter(None, lines))))
        script += [f"COMMENT ON COLUMN {target}.{quoted(it)} IS {literal(text)}" for it, text in table.comments.items()]
        for it in table.styles:
            document = lambda text: f"XMLPARSE(DOCUMENT {literal(text or None)})"  # noqa: E731
            values = [*map(literal, [NAME, name, table.geometry_column, it.name]), document(it.qml), document(it.sld)]
            values += [literal(it.is_default), document(it.ui), literal(table.shape.title())]
            script.append(f"INSERT INTO layer_styles ({STYLE_COLUMNS}, type) VALUES (current_database(), {', '.join(values)})")
    database.run(";\n".join([*script, "COMMIT;"]))


def write(source, tables):
    (write_geopackage if isinstance(source, GeoPackage) else write_schema)(source, tables)


# A copy


def edit(copy, sql):
    """Is quicker than `execute`, but cannot write rows with a spatial index in a GeoPackage."""
    (copy.query if isinstance(copy, GeoPackage) else copy.execute)(sql)


def layers_of(copy, schema="public"):
    """Returns the rows of all layers at one moment. A geometry is one of shapely, under the name of its column."""
    if not isinstance(copy, GeoPackage):
        statement = literal("SELECT jsonb_build_array(%L, coalesce(jsonb_agg(t), '[]')) FROM %I.%I t")
        lines = copy.run(f"""BEGIN ISOLATION LEVEL REPEATABLE READ;
            SELECT format({statement}, tablename, schemaname, tablename) FROM pg_tables WHERE schemaname = '{schema}'
            AND tablename NOT IN ('layer_styles', 'spatial_ref_sys') AND tablename NOT LIKE 'geoclaim%' \\gexec""")
        typed = lambda row: {name: shapely.geometry.shape(it) if type(it) is dict else it for name, it in row.items()}  # noqa: E731
        return {name: list(map(typed, rows)) for name, rows in map(json.loads, lines.splitlines())}
    if not copy.path.exists():
        return {}
    with copy.connect() as database:
        database.row_factory = sqlite3.Row
        database.execute("BEGIN")
        names = [it for [it] in database.execute("SELECT name FROM sqlite_master WHERE type = 'table'")]
        has_contents = "gpkg_contents" in names
        names = {it for it in names if not it.startswith(("gpkg", "rtree_", "sqlite_", "geoclaim_", "layer_styles"))}
        if has_contents:
            listed = {it for [it] in database.execute("SELECT table_name FROM gpkg_contents")}
            assert listed - {"layer_styles"} <= names, "gpkg_contents lists what is no layer"
        typed = lambda row: {name: geometry_of_blob(it) if type(it) is bytes else it for name, it in dict(row).items()}  # noqa: E731
        return {it: list(map(typed, database.execute(f"SELECT * FROM {quoted(it)}"))) for it in names}


def difference(layers, tables, box=None):
    """Returns the first way in which layers differ from their tables within an area, or None."""
    if layers.keys() != tables.keys():
        return f"the layers are {sorted(layers)} instead of {sorted(tables)}"
    for name, table in tables.items():
        # A GeoPackage can add a key.
        is_added = lambda column, table=table: column == "fid" and table.key != "fid"  # noqa: E731
        rows = [{column: it for column, it in row.items() if not is_added(column)} for row in layers[name]]
        rows, expected = sorted(rows, key=lambda row, key=table.key: row.get(key, 0)), table.cells(box)
        if rows != expected:
            return (
                f"{name} has {[it for it in rows if it not in expected]}, and lacks {[it for it in expected if it not in rows]}"
            )


class Town:
    """A source, and its dataset in the folder `store`. Each push first writes `tables` to the source."""

    def __init__(self, program, source=None):
        self.program, self.tables = program, new_tables()
        self.source = source or GeoPackage(program.folder / "town.gpkg")
        self.place = Directory(program.folder / "store")
        self.place.topic = NAME
        self.address = ["--store", self.place.path, "--dataset", NAME]

    def rows(self, name):
        return self.tables[name].rows

    def run(self, *args, code=0):
        return self.program.run(*args, *self.address, code=code)

    def report(self, *args, code=0):
        [report] = self.run(*args, "--report=json", code=code).reports
        return report

    def try_push(self, *options, code=0):
        write(self.source, self.tables)
        return self.run("push", self.source, "--report=json", *options, code=code)

    def push(self, *options):
        [report] = self.try_push(*options).reports
        return report

    def refuses(self, *options, code=1):
        """Runs a push that must fail, and store nothing. An empty file may announce the dataset."""
        files = lambda: {path: it for path, it in self.place.files().items() if it}  # noqa: E731
        before = files()
        run = self.try_push(*options, code=code)
        assert files() == before
        return run

    def pull(self, copy, *options):
        return self.report("pull", copy, *options)

    def night(self):
        """A parcel comes with a building and its inspection, another such trio goes, and a parcel grows."""
        self.rows("parcels")[13], self.rows("buildings")[13] = parcel(13), building(13)
        self.rows("inspections")[13] = inspection(13)
        for name in ["parcels", "buildings", "inspections"]:
            del self.rows(name)[9]
        self.rows("parcels")[1]["area"] += 1

    def assert_in(self, copy, names=None, box=None):
        """Checks that a copy has just these tables, or else all."""
        fault = difference(layers_of(copy), {it: self.tables[it] for it in names or self.tables}, box)
        assert fault is None, fault


def by_table(report):
    return {it["table"]: it for it in report["tables"]}


def main(folder):
    places = []
    for name, source in [("file", None), ("database", Database())]:
        (folder / name).mkdir()
        town = Town(Program(folder / name), source)
        copies = [GeoPackage(folder / name / "copy.gpkg"), Database()]
        town.push("--all-tables", "--describe")
        for it in copies:
            town.pull(it)
        town.night()
        town.push()
        for it in copies:
            town.pull(it)
        places.append({"source": str(town.source), "copies": list(map(str, copies))})
    print(json.dumps(places))


if __name__ == "__main__":
    main(Path(sys.argv[1]).absolute())
