"""Downloads, pages, styles and metadata show nothing that a release withholds."""

import hashlib
import json
from pathlib import Path
from xml.etree import ElementTree
from xml.sax.saxutils import escape, quoteattr

import pytest

from test_descriptions import default_style, labels_by, restyle, styles_of
from test_pages import derived, downloads, sweep
from town import COLOURS, Style, options, qml

PUBLIC = ["--pages", "--download=gpkg"]
DESCRIBED = ["--tables=parcels", "--describe"]
SOURCES = [
    "MSSQL:server=db.example.org;database=gis;UID=clerk;PWD={open;sesame}",
    "Driver=SQL Server;Server=db.example.org;Pwd=open sesame;",
    "OCI:clerk/sesame@db.example.org/gis:uses",
    "https://example.org/wfs?typename=uses&token=sesame",
    "url='https://example.org/wfs?authkey=sesame' typename='uses' http-header:X-Door='sesame'",
    "/vsicurl/https://example.org/uses.fgb?sv=2024&sig=sesame|layername=uses",
    "type=xyz&url=https://example.org/tiles?zugang%3Dsesame",
    "dbname='gis' host=db.example.org kennwort='sesame' table=uses",
]


def having(marker, files):
    assert files
    return [path.name for path, content in files.items() if marker in content]


def everything():
    return {it: it.read_bytes() for it in Path("store").rglob("*") if it.is_file()}


@pytest.mark.parametrize("was_public", [False, True])
@pytest.mark.parametrize(
    ("option", "marker"),
    [("--drop-columns=parcels.proprietor", b"Family"), ("--tables=uses", b"Family"), ("--no-describe", b"land register")],
)
def test_no_download_has_what_the_latest_release_withholds(town, was_public, option, marker):
    town.push("--tables=parcels,uses", "--describe", *PUBLIC * was_public)
    assert not was_public or having(marker, derived(town.place.store))
    report = town.push(option, "--allow-schema-change", *PUBLIC)
    assert [it["release"] for it in report["downloads"]] == [2]
    assert having(marker, derived(town.place.store)) == []
    sweep(town)
    assert having(marker, derived(town.place.store)) == []


def test_lost_settings_leave_no_download_with_a_withheld_column(dataset):
    dataset.push(*PUBLIC)
    (dataset.place.releases / "settings.json").unlink()
    dataset.push("--drop-columns=name", "--allow-schema-change")
    assert having(b"Parcel 1", derived(dataset.place.store)) == []


def test_files_that_only_look_like_those_of_a_site_stay(dataset):
    dataset.push(*PUBLIC)
    [own] = downloads(dataset)
    names = ["budget-2025-20250301.parquet", "parcels-1-deadbeef.gpkg", f"old/{own.name}", f"my-{own.name}", "issue#1"]
    foreign = [own.parent / it for it in names] + [dataset.place.releases / it for it in ["summary.json", "minutes#2"]]
    for path in foreign:
        path.parent.mkdir(exist_ok=True)
        path.write_text("mine")
    unfinished = Path(f"{own}#1")
    dataset.change()
    unfinished.write_text("half")
    sweep(dataset, "--keep-releases=1").says("parcels-1-deadbeef.gpkg")
    assert not own.exists() and not unfinished.exists()
    dataset.push("--no-pages", "--download=none")
    assert [it.read_text() for it in foreign] == ["mine"] * len(foreign)
    assert len(downloads(dataset)) == len(names)


def test_no_credential_of_a_style_or_of_metadata_is_released(town, file):
    parcels = town.tables["parcels"]
    sources = "".join(options({"LayerSource": it}) for it in [*SOURCES, "NEW:clerk/sesame@example.org"])
    names, values = ("".join(f"<value>{it}</value>" for it in both) for both in [["tone", "api_key"], ["ochre", "sesame"]])
    variables = f'<property key="variableNames">{names}</property><property key="variableValues">{values}</property>'
    restyle(town, widgets=f"<widgets>{sources}{variables}<!-- {SOURCES[2]} --></widgets>")
    steps = "".join(f"<step from={quoteattr(it)}>{escape(it)}<note/></step>" for it in SOURCES)
    parcels.documents = {"urn:xml": f"<lineage>{steps}</lineage>", "urn:json": json.dumps({"from": SOURCES, "token": "sesame"})}
    parcels.description = parcels.comments["area"] = f"Taken from {SOURCES[3]}"
    run = town.try_push(*DESCRIBED, *PUBLIC)
    assert having(b"sesame", everything()) == []
    assert "credential" in run.said and "sesame" not in run.said
    assert "credential" not in town.try_push().said
    town.pull(file)
    style = ElementTree.tostring(ElementTree.fromstring(default_style(file)), "unicode")
    assert all(it in style for it in [COLOURS[1], "ochre", "host=db.example.org", "https://example.org/wfs?typename=uses"])


def store_credential(folder):
    """Makes release 1 one of version 0.1.0, which has left tokens in styles."""

    def put(text):
        digest = hashlib.sha256(text).hexdigest()
        (folder / f"files/{digest}.json").write_bytes(text)
        return digest

    manifest = json.loads((folder / "1.json").read_bytes())
    [table] = manifest["tables"]
    description = (folder / f"files/{table['description']}.json").read_bytes()
    table["description"] = put(description.replace(b"<widgets/>", b"<widgets>https://example.org/?token=sesame</widgets>"))
    text = json.dumps(manifest).encode()
    (folder / "1.json").write_bytes(text)
    pointer = folder / "latest.json"
    pointer.write_text(json.dumps(json.loads(pointer.read_text()) | {"sha256": put(text)}))


def test_a_stored_credential_reaches_no_download_and_no_rollback(town, file):
    town.push(*DESCRIBED)
    store_credential(town.place.releases)
    [stored] = having(b"sesame", everything())
    town.night()
    town.push(*PUBLIC)
    assert having(b"sesame", everything()) == [stored]
    town.run("rollback", 1)
    town.pull(file)
    assert "example.org" in default_style(file) and "sesame" not in default_style(file)
    sweep(town, "--keep-releases=1")
    assert having(b"sesame", everything()) == []


def test_a_style_stays_if_a_kept_column_only_contains_a_left_out_name(town, file):
    parcels = town.tables["parcels"]
    parcels.columns |= dict.fromkeys(["phone", "contact:phone", "name", "name:de"], "TEXT")
    restyle(town, labeling=labels_by("name:de"), previewExpression='<previewExpression>"name"</previewExpression>')
    parcels.styles.append(Style("Both", qml(parcels, labeling=labels_by('"contact:phone" || "phone"')), False))
    town.try_push(*DESCRIBED, "--drop-columns=parcels.phone,parcels.name").says("Both")
    town.pull(file)
    assert styles_of(file).keys() == {"By use"}
