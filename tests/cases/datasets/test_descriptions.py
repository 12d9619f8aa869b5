"""What explains a table reaches its copies on request, in the places where GDAL and QGIS look."""

import json
import re
from copy import deepcopy
from datetime import UTC, datetime, timedelta
from xml.etree import ElementTree
from xml.sax.saxutils import quoteattr

import pyarrow.parquet
import pytest

from copies import GeoPackage
from places import TOPIC
from program import changes, tool
from town import (
    ATTRIBUTION,
    COLOURS,
    GDAL,
    LAYER_STYLES,
    LICENCE,
    NORTH,
    QGIS,
    USES,
    Database,
    Domain,
    Style,
    Town,
    aoi,
    difference,
    edit,
    layers_of,
    literal,
    options,
    qml,
    quoted,
    sld,
    write,
)

postgis = pytest.mark.postgis
DESCRIBED = ["--all-tables", "--describe"]
# Three tables show most, and take less time.
FEW = ["--tables=parcels,hydrants,uses", "--describe"]
GREY = dict.fromkeys(COLOURS, "128,128,128,255")


def is_file(copy):
    return isinstance(copy, GeoPackage)


def description_of(copy, layer):
    """Returns the description without its last line, and the number of the release in that line."""
    if is_file(copy):
        [[text]] = copy.query(f"SELECT description FROM gpkg_contents WHERE table_name = '{layer}'")
    else:
        [[text]] = copy.query(f"SELECT obj_description('{layer}'::regclass)")
    found = re.fullmatch(r"(?:(.*)\n)?Release (\d+) of \w+, (\d{4}-\d\d-\d\d)\.", text or "", re.DOTALL)
    assert found, text
    assert found[3] in [f"{datetime.now(UTC) - timedelta(hours=it):%F}" for it in [0, 1]]
    return (found[1] or "").strip(), int(found[2])


def has_table(copy, name):
    return bool(copy.query(f"SELECT 1 FROM {'sqlite_master WHERE ' if is_file(copy) else 'pg_class WHERE rel'}name = '{name}'"))


def comments_of(copy, layer):
    if not is_file(copy):
        rows = copy.query(
            f"SELECT attname, col_description(attrelid, attnum) FROM pg_attribute WHERE attrelid = '{layer}'::regclass"
        )
    elif has_table(copy, "gpkg_data_columns"):
        rows = copy.query(f"SELECT column_name, description FROM gpkg_data_columns WHERE table_name = '{layer}'")
    else:
        rows = []
    return {name: it for name, it in rows if it}


def documents_in(file, layer):
    if not has_table(file, "gpkg_metadata"):
        return {}
    joined = "gpkg_metadata JOIN gpkg_metadata_reference ON id = md_file_id"
    rows = file.query(f"SELECT md_standard_uri, metadata FROM {joined} WHERE table_name = '{layer}'")
    assert len(dict(rows)) == len(rows), "a document is repeated"
    return dict(rows)


def terms_of(copy, layer):
    """Returns the licence and the attribution. In a GeoPackage, GDAL and QGIS must find the same."""
    if not is_file(copy):
        lines = dict(re.findall(r"^(Licence|Attribution): (.*)$", description_of(copy, layer)[0], re.MULTILINE))
        return lines.get("Licence"), lines.get("Attribution")
    gdal, qgis = (ElementTree.fromstring(documents_in(copy, layer).get(it, "<none/>")) for it in [GDAL, QGIS])
    terms = qgis.findtext("license"), qgis.findtext("rights")
    assert terms == tuple(gdal.findtext(f"Metadata/MDI[@key='{it}']") for it in ["LICENSE", "ATTRIBUTION"])
    return terms


def styles_of(copy, layer="parcels"):
    if not has_table(copy, "layer_styles"):
        return {}
    rows = copy.query(f"SELECT styleName, styleQML, useAsDefault, styleSLD, ui FROM layer_styles WHERE f_table_name = '{layer}'")
    assert len({it[0] for it in rows}) == len(rows), "a style is repeated"
    return {it[0]: Style(*it) for it in rows}


def default_style(copy, layer="parcels"):
    """Finds the style as QGIS does, by the names of the table and of its present geometry column."""
    if is_file(copy):
        own = "JOIN gpkg_geometry_columns ON (f_table_name, f_geometry_column) = (table_name, column_name)"
        own += " WHERE f_table_schema = ''"
    else:
        own = "s JOIN geometry_columns g USING (f_table_catalog, f_table_schema, f_table_name, f_geometry_column)"
        own += " WHERE (s.type IS NULL OR s.type = initcap(g.type))"
    [[text]] = copy.query(f"SELECT styleQML FROM layer_styles {own} AND useAsDefault AND f_table_name = '{layer}'")
    return text


def shown(text):
    """Returns what a style shows: the colours by their labels, the aliases, and the labels of coded values."""
    root = ElementTree.fromstring(text)
    colour = lambda name: root.find(f"renderer-v2/symbols/symbol[@name='{name}']//Option[@name='color']").get("value")  # noqa: E731
    labels = {
        field.get("name"): {it.get("value"): it.get("name") for it in field.iter("Option") if it.get("value")}
        for field in root.findall("fieldConfiguration/field")
        if field.find("editWidget[@type='ValueMap']") is not None
    }
    return {
        "legend": {it.get("label"): colour(it.get("symbol")) for it in root.iter("category")},
        "aliases": {it.get("field"): it.get("name") for it in root.iter("alias") if it.get("name")},
        "labels": labels,
    }


def stored(town):
    """Returns all files of the store as text, without the lists in which a dataset remembers its choice of columns."""
    texts = []
    for path, content in town.place.files().items():
        if path.suffix == ".parquet":
            table = pyarrow.parquet.read_table(path)
            texts.append(
                f"{table.to_pylist()} {table.schema.names} {table.schema.metadata} {[it.metadata for it in table.schema]}"
            )
        elif content:
            manifest = json.loads(content, object_hook=lambda it: it | {"dropped": None, "published": None})
            texts.append(json.dumps(manifest, ensure_ascii=False))
    return "\n".join(texts)


def restyle(town, colours=COLOURS, **elements):
    town.tables["parcels"].styles[0].qml = qml(town.tables["parcels"], colours, **elements)


def test_the_descriptions_reach_the_standard_places(any_town, office):
    town = any_town
    town.push(*DESCRIBED)
    town.pull(office, aoi(NORTH))
    town.assert_in(office, box=NORTH)
    for name in ["parcels", "inspections"]:
        table = town.tables[name]
        text, release = description_of(office, name)
        assert table.description in text and release == 1
        assert terms_of(office, name) == (LICENCE, ATTRIBUTION)
        assert comments_of(office, name) == table.comments
    [style] = town.tables["parcels"].styles
    assert shown(default_style(office)) == shown(style.qml) and len(set(shown(style.qml)["legend"].values())) == 4
    assert "#e41a1c" in styles_of(office)[style.name].sld

    # The hydrants have no style. The labels of an enum of PostgreSQL are its values.
    states = town.tables["hydrants"].domains["state"].values
    if is_file(office):
        joined = "gpkg_data_columns JOIN gpkg_data_column_constraints c USING (constraint_name)"
        labels = dict(office.query(f"SELECT value, coalesce(c.description, value) FROM {joined} WHERE column_name = 'state'"))
    else:
        made = shown(default_style(office, "hydrants"))
        labels = made["labels"]["state"]
        assert made["aliases"] == ({"state": "Condition"} if is_file(town.source) else {})
        assert not is_file(town.source) or "Parcels of the town" in description_of(office, "parcels")[0]
    assert labels == (states if is_file(town.source) else {it: it for it in states})
    town.program.run("verify", office)
    assert not town.push()["is_new"]


def reported(file, tables):
    """Returns what GDAL says about the layers and their domains, without the lines about releases and extents."""
    text = tool("ogrinfo", "-ro", "-so", "-q", "-mdd", "all", "-noextent", file, *tables)
    text += tool("ogrinfo", "-ro", "-so", "-nomd", "-noextent", file, *tables).split("successful.")[1]
    for domain in [it.name for table in tables.values() for it in table.domains.values()]:
        text += tool("ogrinfo", "-ro", "-q", "-fielddomain", domain, file).split("\n\n")[0]
    text = re.sub(r"(?s)Layer SRS WKT:.*?\n(?=FID Column)", "", text)
    return re.sub(r"(\n  DESCRIPTION=|\n*)Release \d+ of town, [\d-]+\.", "", text).splitlines()


@pytest.mark.newest_gdal
def test_gdal_reports_the_same_for_the_source_a_copy_and_an_export(town, file):
    town.tables["buildings"].documents = {"http://www.isotc211.org/2005/gmd": "<MD_Metadata>Surveyed in 1998</MD_Metadata>"}
    town.push(*DESCRIBED)
    town.pull(file, "--like-source")
    source = reported(town.source, town.tables)
    assert all(
        it in "\n".join(source) for it in ["1: Residential", "Maximum value: 40", "Glob: P-*", LICENCE, "Surveyed in 1998"]
    )
    assert reported(file, town.tables) == source
    town.run("export", "exported.gpkg")
    plain = lambda lines: [re.sub(r"String \(\d+", "String (0", it).replace("the_geom", "geom") for it in lines]  # noqa: E731
    assert plain(reported("exported.gpkg", town.tables)) == plain(source)


def test_descriptions_travel_only_between_describe_and_no_describe(town, office):
    words = ["Boundaries", LICENCE, "Parcel number", "from the deed", "In service", COLOURS[1]]

    def assert_bare(release):
        assert description_of(office, "parcels") == ("", release)
        assert not (comments_of(office, "parcels") or styles_of(office) or styles_of(office, "hydrants"))
        assert not (is_file(office) and documents_in(office, "parcels"))

    town.try_push(FEW[0]).says("--describe", "licence", "style")
    assert not [it for it in words if it in stored(town)]
    town.pull(office)
    assert_bare(1)
    report = town.push("--describe")
    assert (report["release"], changes(report)) == (2, (0, 0, 0))
    assert all(it in stored(town) for it in words)
    town.program.pull(office)
    assert terms_of(office, "parcels") == (LICENCE, ATTRIBUTION) and styles_of(office)
    assert town.push("--no-describe")["release"] == 3 and not town.push()["is_new"]
    town.program.pull(office)
    assert_bare(3)


def test_a_change_of_descriptions_alone_makes_a_release_which_a_rollback_undoes(town, office):
    held = lambda: (terms_of(office, "parcels"), comments_of(office, "parcels"), shown(default_style(office)))  # noqa: E731
    town.push(*FEW)
    town.pull(office)
    first, parcels = held(), town.tables["parcels"]
    parcels.licence, parcels.description, parcels.comments = "CC0", "Boundaries as agreed.", {"number": "With a letter"}
    parcels.domains["kind"].values[4] = "Green"
    restyle(town, GREY)
    assert town.push()["is_new"]
    assert changes(town.program.pull(office)) == (0, 0, 0)
    assert held() == (("CC0", ATTRIBUTION), parcels.comments, shown(parcels.styles[0].qml))
    text, release = description_of(office, "parcels")
    assert "agreed" in text and "surveyed" not in text and release == 2
    # This table has not changed.
    assert description_of(office, "uses")[1] == 2
    green = "SELECT description FROM gpkg_data_column_constraints WHERE value = '4'"
    assert not is_file(office) or office.query(green) == [("Green",)]
    town.run("rollback", 1)
    town.run("sweep", "--delete", "--keep-releases=1")
    town.program.pull(office)
    assert held() == first and "agreed" not in stored(town)
    assert not is_file(office) or office.query(green) == [(USES[4],)]


def test_options_give_texts_until_an_empty_one_forgets_them(dataset, office):
    dataset.push("--title=All parcels", "--description=From the survey", "--licence=ODbL <1.0>", "--attribution=R & D")
    dataset.change()
    dataset.pull(office)
    assert terms_of(office, TOPIC) == ("ODbL <1.0>", "R & D")
    text, release = description_of(office, TOPIC)
    title = office.query("SELECT identifier FROM gpkg_contents")[0][0] if is_file(office) else text.splitlines()[0]
    assert (title, release) == ("All parcels", 3) and "From the survey" in text
    assert dataset.push("--licence=", "--description=")["is_new"]
    dataset.program.pull(office)
    assert terms_of(office, TOPIC) == (None, "R & D") and "survey" not in description_of(office, TOPIC)[0]


def test_a_licence_of_the_options_replaces_that_of_each_table(town, file):
    town.tables["uses"].licence = None
    town.push(*FEW, "--licence=CC0", "--title=Our town", "--description=All that we publish")
    town.pull(file)
    assert [terms_of(file, it) for it in ["parcels", "uses"]] == [("CC0", ATTRIBUTION), ("CC0", None)]
    text = description_of(file, "parcels")[0]
    assert "Boundaries" in text and "we publish" not in text
    town.run("status").answers("Our town", "All that we publish")
    town.push("--licence=")
    town.program.pull(file)
    assert [terms_of(file, it) for it in ["parcels", "uses"]] == [(LICENCE, ATTRIBUTION), (None, None)]


@postgis
def test_the_licence_is_found_where_either_program_writes_it(town):
    town.tables["parcels"].writers, town.tables["uses"].writers = ("gdal",), ("qgis",)
    town.push(*FEW)
    town.pull(database := Database())
    assert [terms_of(database, it) for it in ["parcels", "uses"]] == [(LICENCE, ATTRIBUTION)] * 2


def test_geoparquet_has_the_descriptions_and_passes_them_on(town, file):
    parcels = town.tables["parcels"]
    town.push(*FEW)
    town.run("export", "parcels.parquet", "--table=parcels")
    found = pyarrow.parquet.read_metadata("parcels.parquet").metadata
    texts = set(json.loads(found[b"gdal:metadata"])[""].values())
    assert {parcels.title, LICENCE, ATTRIBUTION} <= texts and any(parcels.description in it for it in texts)
    columns = json.loads(found[b"gdal:schema"])["columns"]
    for member, expected in [("alternative_name", parcels.aliases), ("comment", parcels.comments)]:
        assert {name: it[member] for name, it in columns.items() if it.get(member)} == expected
    assert COLOURS[1] in found[b"geoclaim:description"].decode()

    other = ["--store=other", "--dataset=parcels"]
    town.program.push("parcels.parquet", *other, "--describe", "--id-property=number")
    town.program.pull(file, *other)
    assert description_of(file, "parcels") == (parcels.description, 1)
    assert (terms_of(file, "parcels"), comments_of(file, "parcels")) == ((LICENCE, ATTRIBUTION), parcels.comments)
    assert shown(default_style(file)) == shown(parcels.styles[0].qml)
    assert file.query("SELECT description FROM gpkg_data_column_constraints WHERE value = '1'") == [(USES[1],)]


def test_a_copy_can_be_pushed_on_without_its_bookkeeping(town, office):
    town.push(*FEW)
    town.pull(office)
    other, file = ["--store=other", "--dataset=passed"], GeoPackage("passed.gpkg")
    town.program.push(office, *other, *DESCRIBED)
    town.program.pull(file, *other)
    assert layers_of(file).keys() == {"parcels", "hydrants", "uses"}
    assert terms_of(file, "parcels") == (LICENCE, ATTRIBUTION) and "Boundaries" in description_of(file, "parcels")[0]


# Left-out columns, passwords and code


def labels_by(column):
    return f'<labeling type="simple"><settings><text-style fieldName={quoteattr(column)} isExpression="1"/></settings></labeling>'


@pytest.mark.parametrize(
    ("any_town", "option"),
    [
        ("from_gpkg", "--drop-columns=parcels.proprietor"),
        ("from_gpkg", "--columns=parcels.number,parcels.kind,parcels.area"),
        pytest.param("from_postgis", "--drop-columns=parcels.proprietor", marks=postgis),
    ],
    indirect=["any_town"],
)
def test_nothing_about_a_left_out_column_is_released(any_town, file, option):
    town, parcels = any_town, any_town.tables["parcels"]
    parcels.domains["proprietor"] = Domain("holders", "enum", {"Family 1": "The mayor"}, "Persons of note")
    restyle(town)
    parcels.styles += [
        Style("Labelled", qml(parcels, GREY, labeling=labels_by('upper("proprietor")')), False),
        Style("With a tip", qml(parcels, GREY, mapTip="<mapTip>[% PROPRIETOR %]</mapTip>"), False),
        Style("For a server", qml(parcels), False, sld("proprietor")),
    ]
    parcels.documents = {"http://www.isotc211.org/2005/gfc": "<FC_FeatureCatalogue>proprietor: heirs too</FC_FeatureCatalogue>"}
    town.try_push(*FEW, option).says("Labelled", "With a tip", "proprietor")
    text = stored(town).lower()
    assert "parcel number" in text
    traces = ["proprietor", "family", "holder", "land register", "mayor", "persons of note", "heirs", GREY[1]]
    assert not [it for it in traces if it in text]
    town.pull(file)
    del parcels.aliases["proprietor"], parcels.columns["proprietor"]
    assert shown(default_style(file)) == shown(qml(parcels))


@pytest.mark.parametrize("column", ["name", "type"])
def test_a_style_does_not_name_a_column_by_the_words_that_each_symbol_has(town, file, column):
    town.tables["parcels"].columns[column] = "TEXT"
    restyle(town)
    town.push("--tables=parcels", "--describe", f"--drop-columns=parcels.{column}")
    town.pull(file)
    assert styles_of(file).keys() == {"By use"}


def test_a_column_that_is_left_out_later_leaves_the_copy_and_the_swept_store(town, file):
    town.push(*FEW)
    town.pull(file)
    town.push("--drop-columns=parcels.proprietor", "--allow-schema-change")
    town.run("sweep", "--delete", "--keep-releases=1")
    town.program.pull(file)
    with file.connect() as database:
        dump = "\n".join(it for it in database.iterdump() if "gpkgext_" not in it)
    for text in [stored(town), dump]:
        assert not [it for it in ["proprietor", "Family", "Registered holder", "land register"] if it in text]


def test_a_copy_describes_only_the_columns_that_it_has(town, office):
    town.push(*FEW)
    town.pull(office, "--columns=parcels.kind,parcels.area")
    assert comments_of(office, "parcels") == {"area": town.tables["parcels"].comments["area"]}
    assert len(shown(default_style(office))["legend"]) == 4
    if is_file(office):
        assert {it for [it] in office.query("SELECT column_name FROM gpkg_data_columns")} == {"kind", "area", "state"}


def test_the_passwords_of_a_style_are_not_released(town):
    sources = [
        "dbname='gis' host=db.example.org user='clerk' password='open sesame' table=\"town\".\"uses\"",
        "dbname='gis' host=db.example.org user=clerk password=sesame sslmode=disable",
        "postgresql://clerk:sesame@db.example.org/gis",
        "url=https://maps.example.org/wfs&username=clerk&password=sesame",
    ]
    relations = "".join(f'<relation id="r{n}" layerName="uses" dataSource={quoteattr(it)}/>' for n, it in enumerate(sources))
    config = f'<config><Option type="Map">{options({"LayerSource": sources[0], "Key": "code"})}</Option></config>'
    field = f'<field name="kind"><editWidget type="ValueRelation">{config}</editWidget></field>'
    elements = {"referencedLayers": relations, "fieldConfiguration": field}
    restyle(town, **{name: f"<{name}>{it}</{name}>" for name, it in elements.items()})
    town.push(*FEW)
    assert "sesame" not in stored(town) and COLOURS[1] in stored(town)


def test_no_code_of_a_style_reaches_a_copy(town, office):
    form = '<ui version="4.0"><customwidgets><customwidget><header>code_in_form</header></customwidget></customwidgets></ui>'
    elements = {
        "editform": "https://example.org/code_in_remote_form.ui",
        "editforminit": "code_in_function",
        "editforminitcodesource": "2",
        "editforminitfilepath": "code_in_file.py",
        "editforminitcode": "<![CDATA[print('code_in_text')]]>",
        "attributeactions": """<actionsetting action="print('code_in_action')" name="Open" type="1">
            <actionScope id="Feature"/></actionsetting><actionsetting action="echo code_in_command" name="Run" type="0"/>""",
        "mapTip": "&lt;script>code_in_tip()&lt;/script>",
        "editorlayout": "tablayout",
        "attributeEditorForm": """<attributeEditorContainer name="Tab"><attributeEditorField name="number" index="1"/>
            <attributeEditorQmlElement name="Chart">Item { id: code_in_qml }</attributeEditorQmlElement>
            <attributeEditorHtmlElement name="Page">&lt;script>code_in_html()&lt;/script></attributeEditorHtmlElement>
            </attributeEditorContainer>""",
    }
    restyle(town, **{name: f"<{name}>{it}</{name}>" for name, it in elements.items()})
    [style] = town.tables["parcels"].styles
    style.ui = form
    declared = '<!DOCTYPE qgis [<!ENTITY e "<editforminitcode>code_in_entity</editforminitcode>">]><qgis>&e;</qgis>'
    spaced = '<qgis><editforminitcode\n a=">" >code_in_spaced</editforminitcode ></qgis>'
    town.tables["parcels"].styles += [Style("Declared", declared, False), Style("Spaced", spaced, False)]
    town.tables["parcels"].styles.append(Style("Open", "<qgis><editforminitcode>code_in_open</qgis>", False))
    town.push(*FEW)
    town.run("pull", office).says("code", "By use")
    town.run("export", "exported.gpkg")
    for copy in [office, GeoPackage("exported.gpkg")]:
        assert not re.findall(r"code_in_\w+", str(copy.query("SELECT * FROM layer_styles")))
        assert shown(default_style(copy)) == shown(style.qml)


# What a user changes


def set_style(copy, text, name):
    value = literal(text) if is_file(copy) else f"XMLPARSE(DOCUMENT {literal(text)})"
    edit(copy, f"UPDATE layer_styles SET styleQML = {value} WHERE styleName = '{name}'")


def test_a_changed_style_stays_until_it_is_deleted(town, office):
    town.push(*FEW)
    town.pull(office)
    parcels = town.tables["parcels"]
    own = qml(parcels, dict.fromkeys(COLOURS, "1,2,3,255"))
    set_style(office, own, "By use")
    for colours in [GREY, GREY | {1: "0,0,0,255"}]:
        restyle(town, colours)
        town.push()
        town.program.run("pull", office).says("By use")
        assert shown(default_style(office)) == shown(own)
    town.program.run("verify", office, "--repair")
    assert shown(default_style(office)) == shown(own)
    edit(office, "DELETE FROM layer_styles WHERE f_table_name = 'parcels'")
    town.program.run("verify", office, "--repair")
    assert shown(default_style(office)) == shown(parcels.styles[0].qml)

    set_style(office, own, "By use")
    town.push("--no-describe")
    town.program.pull(office)
    assert shown(default_style(office)) == shown(own)


def test_the_default_style_of_the_user_stays_the_default(town, office):
    town.push(*FEW)
    town.pull(office)
    parcels = town.tables["parcels"]
    place = "f_table_catalog, f_table_schema, f_table_name, f_geometry_column"
    edit(office, "UPDATE layer_styles SET useAsDefault = false WHERE f_table_name = 'parcels'")
    copied = f"SELECT {place}, 'Mine', styleQML, true FROM layer_styles WHERE f_table_name = 'parcels'"
    edit(office, f"INSERT INTO layer_styles ({place}, styleName, styleQML, useAsDefault) {copied}")
    restyle(town, GREY)
    parcels.styles = [Style("Newer", qml(parcels)), Style("By use", parcels.styles[0].qml, False)]
    town.push()
    town.program.pull(office)
    styles = styles_of(office)
    assert {name: bool(it.is_default) for name, it in styles.items()} == {"Mine": True, "By use": False, "Newer": False}
    assert shown(styles["By use"].qml) == shown(qml(parcels, GREY))
    del parcels.styles[1]
    town.push()
    town.program.pull(office)
    assert styles_of(office).keys() == {"Mine", "Newer"}


def test_a_changed_comment_stays_and_the_others_follow(town, office):
    town.push(*FEW)
    town.pull(office)
    if is_file(office):
        edit(office, "UPDATE gpkg_data_columns SET description = 'Mine' WHERE column_name = 'area'")
        edit(office, "UPDATE gpkg_contents SET description = 'My own' WHERE table_name = 'parcels'")
    else:
        edit(office, "COMMENT ON COLUMN parcels.area IS 'Mine'; COMMENT ON TABLE parcels IS 'My own'")
    parcels = town.tables["parcels"]
    parcels.description, parcels.comments = "Boundaries as agreed.", {"area": "In hectares", "proprietor": "As last known"}
    # A new column can make a pull build the table anew.
    parcels.columns["remark"] = "TEXT"
    town.push()
    town.program.run("pull", office).says("area")
    assert comments_of(office, "parcels") == {"area": "Mine", "proprietor": "As last known"}
    assert description_of(office, "parcels") == ("My own", 2)


def test_the_descriptions_of_a_layer_go_with_it(town, office):
    town.push(*FEW)
    town.pull(office)
    town.program.pull(office, "--tables=uses")
    assert not styles_of(office) and not styles_of(office, "hydrants")
    if is_file(office):
        assert not office.query("SELECT 1 FROM gpkg_data_columns UNION ALL SELECT 1 FROM gpkg_data_column_constraints")
        assert office.query("SELECT table_name FROM gpkg_metadata LEFT JOIN gpkg_metadata_reference ON id = md_file_id") == [
            ("uses",)
        ] * len(documents_in(office, "uses"))


@postgis
def test_a_role_that_may_not_write_styles_gets_the_rest(town):
    database = Database()
    role = f"clerk_{database.url[-12:]}"
    database.execute(f"{LAYER_STYLES}; CREATE ROLE {role} LOGIN; GRANT CREATE ON SCHEMA public TO {role}")
    town.push(*DESCRIBED)
    town.run("pull", database.url.replace("//postgres@", f"//{role}@")).says("layer_styles")
    town.assert_in(database)
    assert terms_of(database, "parcels") == (LICENCE, ATTRIBUTION) and not styles_of(database)


# A copy in QGIS


def types_of(copy, layer):
    if is_file(copy):
        return dict(copy.query(f"SELECT name, type FROM pragma_table_info('{layer}')"))
    columns = f"pg_attribute WHERE attrelid = '{layer}'::regclass AND attnum > 0 AND NOT attisdropped"
    return dict(copy.query(f"SELECT attname, format_type(atttypid, atttypmod) FROM {columns}"))


def assert_like(copy, tables, column, width):
    """Checks the rows, the geometry column of the parcels with its index and its style, and the width of their numbers."""
    layers = layers_of(copy)
    assert all(column in it for it in layers["parcels"])
    plain = lambda row: {"geom" if name in (column, "the_geom") else name: it for name, it in row.items()}  # noqa: E731
    assert difference({name: list(map(plain, rows)) for name, rows in layers.items()}, tables) is None
    texts = {40: "TEXT(40)", None: "TEXT"} if is_file(copy) else {40: "character varying(40)", None: "text"}
    assert types_of(copy, "parcels")["number"] == texts[width]
    assert len(shown(default_style(copy))["legend"]) == 4
    if is_file(copy):
        indexed = copy.query(f"SELECT id FROM {quoted(f'rtree_parcels_{column}')} ORDER BY id")
        assert [it for [it] in indexed] == sorted(tables["parcels"].rows)
        registered = (
            "SELECT column_name FROM gpkg_extensions WHERE (table_name, extension_name) = ('parcels', 'gpkg_rtree_index')"
        )
        assert copy.query(registered) == [(column,)]
    else:
        definition = f"'%USING gist (' || quote_ident({literal(column)}) || ')'"
        assert len(copy.query(f"SELECT 1 FROM pg_indexes WHERE tablename = 'parcels' AND indexdef LIKE {definition}")) == 1


@pytest.mark.parametrize(
    ("any_town", "office"), [("from_gpkg", "gpkg"), pytest.param("from_postgis", "postgis", marks=postgis)], indirect=True
)
def test_like_source_is_remembered_until_it_is_turned_off(any_town, office):
    town, name = any_town, 'The "shape"'
    town.tables = {it: town.tables[it] for it in ["parcels", "uses"]}
    town.tables["parcels"].geometry_column = name
    town.push(*DESCRIBED)
    town.pull(office, "--like-source")
    assert_like(office, town.tables, name, 40)
    rows = town.rows("parcels")
    rows[13] = rows.pop(12)
    town.push()
    town.program.pull(office)
    assert_like(office, town.tables, name, 40)
    town.program.run("verify", office)
    town.program.pull(office, "--no-like-source")
    assert_like(office, town.tables, "geom", None)


def test_a_copy_becomes_like_its_source_and_follows_it(town, office):
    town.tables = {it: town.tables[it] for it in ["parcels", "uses"]}
    town.push(*DESCRIBED)
    town.pull(office)
    assert_like(office, town.tables, "geom", None)
    office.execute("ALTER TABLE parcels ADD COLUMN note TEXT DEFAULT 'mine'")
    town.program.pull(office, "--like-source")
    assert office.query("SELECT count(*) FROM parcels WHERE note = 'mine' AND the_geom IS NOT NULL") == [(12,)]
    office.execute("ALTER TABLE parcels DROP COLUMN note")
    assert_like(office, town.tables, "the_geom", 40)

    # SQLite does not enforce a width.
    before = deepcopy(town.tables)
    town.rows("parcels")[1]["number"] = "P-" + "1" * 39
    town.tables["parcels"].geometry_column = "outline"
    town.push()
    town.program.pull(office)
    assert_like(office, town.tables, "outline", None)
    assert "40" in types_of(office, "parcels")["proprietor"]
    town.program.pull(office, "--release=1")
    assert_like(office, before, "the_geom", 40)


def listed(file):
    """Returns the layers that QGIS gets from GDAL. It leaves out its own table."""
    found = tool("ogrinfo", "-ro", "-q", "-oo", "LIST_ALL_TABLES=YES", file)
    return set(re.findall(r"^\d+: (\w+)", found, re.MULTILINE)) - {"layer_styles"}


@pytest.mark.parametrize(
    ("pushing", "pulling"),
    [
        (["--tables=parcels,uses"], []),
        (["--input-layer=parcels", "--describe"], []),
        (["--input-layer=parcels"], ["--like-source"]),
    ],
    ids=["several", "described", "like_source"],
)
def test_a_geopackage_lists_no_bookkeeping(town, file, pushing, pulling):
    town.push(*pushing)
    town.pull(file, *pulling)
    names = {"parcels", "uses"} if "uses" in pushing[0] else {"town"}
    assert listed(file) == names
    town.night()
    town.push(*pushing)
    town.program.pull(file)
    assert listed(file) == names


def test_a_plain_layer_keeps_its_bookkeeping_until_it_is_described(dataset, file):
    dataset.pull(file)
    assert listed(file) >= {TOPIC, "geoclaim_parcels_pull", "geoclaim_parcels_rows"}
    assert description_of(file, TOPIC) == ("", 1)
    dataset.push("--licence=CC0")
    dataset.change()
    assert changes(dataset.program.pull(file)) == (0, 1, 0)
    dataset.assert_in(file)
    assert listed(file) == {TOPIC}


def test_the_abstract_that_qgis_shows_ends_with_the_release(town, file):
    """QGIS takes the description of a layer from its own metadata if there is some, and then ignores `gpkg_contents`."""
    write(town.source, town.tables)
    edit(town.source, f"UPDATE gpkg_metadata SET md_standard_uri = 'other' WHERE md_standard_uri = '{QGIS}'")
    for release, hydrant in [(1, 1), (2, 6)]:
        edit(town.source, f"DELETE FROM hydrants WHERE fid = {hydrant}")
        town.run("push", town.source, *FEW, "--licence=ODbL", "--max-delete=100%")
        assert "yours" not in town.run("pull", file).said
        abstract = ElementTree.fromstring(documents_in(file, "parcels")[QGIS]).findtext("abstract")
        assert re.fullmatch(rf"Boundaries as surveyed\.\s+Release {release} of town, [\d-]+\.", abstract), abstract


def test_a_style_of_another_table_does_not_name_a_left_out_column(town):
    relation = options({"Layer": "parcels", "Value": "proprietor"})
    hydrants = town.tables["hydrants"]
    hydrants.styles = [Style("Related", f"<qgis><editWidget><config>{relation}</config></editWidget></qgis>", True)]
    town.try_push(*FEW, "--drop-columns=parcels.proprietor").says("Related")
    assert "proprietor" not in stored(town)


@pytest.mark.parametrize("column", ["name", "type", "color", "width", "diameter"])
def test_the_words_of_qgis_are_no_columns(town, file, column):
    parcels = town.tables["parcels"]
    parcels.columns[column] = "TEXT"
    for row in parcels.rows.values():
        row[column] = "private"
    words = options({"name": "", "type": "collection", "color": "1,2,3", "scale_method": "diameter"})
    text = f"<qgis><data_defined_properties>{words}</data_defined_properties></qgis>"
    parcels.styles = [Style("Plain", text, True, '<Stroke><SvgParameter name="stroke-width">1</SvgParameter></Stroke>')]
    town.push(*FEW, f"--drop-columns=parcels.{column}")
    town.pull(file)
    assert default_style(file) == text


@postgis
def test_a_role_that_may_not_read_styles_is_told_so(program):
    town = Town(program, Database())
    write(town.source, town.tables)
    role = f"reader_{town.source.url[-12:]}"
    town.source.execute(
        f"CREATE ROLE {role} LOGIN; GRANT USAGE ON SCHEMA town TO {role}; GRANT SELECT ON ALL TABLES IN SCHEMA town TO {role}"
    )
    town.run("push", town.source.url.replace("//postgres@", f"//{role}@"), *DESCRIBED).says("public.layer_styles", "GRANT SELECT")
