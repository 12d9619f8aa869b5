"""`log` gives the versions of a feature that its sources have had, and reads little."""

import json
import random
import re
from pathlib import Path

import pytest
import shapely

from dataset import lake, parcel
from pinned import LIMIT, parcels, parcels_file, unpack
from web import Answer

URL = "store/releases/parcels/"
STORE = "--store=store", "--dataset=parcels"
ANYTHING = "--max-delete=100percent", "--allow-schema-change", "--inline-limit=2048"


def write(rows, name="parcels.geojsonl"):
    with open(name, "w") as file:
        for key, row in rows.items():
            values = {column: value for column, value in row.items() if column != "geom"}
            geometry = row["geom"] and row["geom"].__geo_interface__
            print(json.dumps({"type": "Feature", "id": key, "properties": values, "geometry": geometry}), file=file)
    return name


def log(program, *args):
    [report] = program.run("log", "--report=json", *args).reports
    return report


def versions(report):
    def values(version):
        return {it["column"]: (it["old"], it["new"]) for it in version["values"]}

    return [(it["release"], it["change"], values(it), it["geometry"]) for it in report["versions"]]


def expected(sources, key):
    """Returns the versions of a feature in the sources, which are by the numbers of their releases."""
    found, old = [], None
    for number, rows in sorted(sources.items()):
        new = rows.get(key)
        before, after = old or {}, new or {}
        values = {it: (before.get(it), after.get(it)) for it in before | after if before.get(it) != after.get(it)}
        geometry = values.pop("geom", None) is not None
        if old is None and new is not None:
            found.append((number, "present" if number == min(sources) > 1 else "added", values, False))
        elif old is not None and new is None:
            found.append((number, "deleted", values, False))
        elif values or geometry:
            found.append((number, "changed", values, geometry))
        old = new
    return found[::-1]


def play(program, seed, keys):
    """Makes releases in which mostly the first five features change. Returns their sources."""
    chance = random.Random(seed)
    rows, sources = {key: parcel(at) for at, key in enumerate(keys)}, {}
    places = [None, shapely.Point(-70, -33), shapely.Point(8, 47.5), lake(200)["geom"], lake(300)["geom"]]
    events = ["all", "new column", "other type", "lost column", "rollback", "rollback", *["night"] * 14]
    for event in ["night", *chance.sample(events, len(events))]:
        for key in chance.sample(keys[:5], 3):
            edit = chance.choice([{"size": chance.randrange(3)}, {"name": None}, {"geom": chance.choice(places)}, None])
            if key not in rows:
                rows[key] = {"name": f"Again {len(sources)}", "geom": chance.choice(places)}
            elif edit is None:
                del rows[key]
            else:
                rows[key] = rows[key] | edit
        for key, row in rows.items():
            if event == "all" or (event == "new column" and key in keys[:3]):
                rows[key] = row | {"size" if event == "all" else "use": len(sources)}
            elif event == "other type" and row.get("size") is not None:
                rows[key] = row | {"size": row["size"] + 0.5}
            elif event == "lost column":
                rows[key] = {column: value for column, value in row.items() if column != "name"}
        if event == "rollback":
            number = chance.choice(list(sources))
            [report], rows = program.run("rollback", number, *STORE, "--report=json").reports, dict(sources[number])
        else:
            report = program.push(write(rows), *STORE, *ANYTHING)
        sources[report["release"]] = dict(rows)
    return sources


@pytest.mark.parametrize(("seed", "keys"), [(1, list(range(-1, 99))), (2, [f"way/{it} é" for it in range(100)])], ids=["1", "2"])
def test_the_versions_are_those_of_the_sources(program, web, seed, keys):
    sources = play(program, seed, keys)
    manifests = [json.loads(Path(URL, f"{it}.json").read_text()) for it in sources]
    assert 2 < len({it["tables"][0]["base"]["number"] for it in manifests}) < len(sources) / 2
    for key in keys[:6]:
        assert versions(log(program, URL, key)) == expected(sources, key), key
    assert {it[1] for key in keys for it in expected(sources, key)} == {"added", "changed", "deleted"}

    program.run("sweep", *STORE, "--keep-releases=9", "--delete")
    kept = dict(sorted(sources.items())[-9:])
    web.status_of_missing = 403
    for key in keys[:6]:
        report = log(program, f"{web.url}/releases/parcels/", key)
        assert (versions(report), report["oldest_release"]) == (expected(kept, key), min(kept)), key
    web.intercept = lambda request: Answer(404) if re.search(r"/\d+\.json$", request.path) else None
    assert versions(log(program, f"{web.url}/releases/parcels/", keys[0])) == expected(kept, keys[0])
    assert f"the history ends at release {min(kept)}" in program.run("log", URL, keys[0]).printed


def test_the_text_is_an_answer_that_is_safe_for_a_terminal(program):
    rows = {number: parcel(number) for number in range(3)}
    nights = [{7: parcel(7)}, {7: parcel(8, name="Parcel 7", note="\x1b[2J" + "x" * 200)}, {}, {7: parcel(7)}]
    for day, more in enumerate(nights, 1):
        message = "Survey\x07" * (day == 2)
        program.push(write(rows | more), *STORE, *ANYTHING, f"--date=2025-01-0{day}", "-m", message)
    run = program.run("log", URL, 7)
    lines = run.printed.splitlines()
    assert [it for it in lines if it[:1].isalpha()] == [
        "Parcel 7 (id 7): 4 versions",
        "release 4, 2025-01-04 00:00 UTC: added again",
        "release 3, 2025-01-03 00:00 UTC: deleted",
        "release 2, 2025-01-02 00:00 UTC: changed",
        "release 1, 2025-01-01 00:00 UTC: added",
    ]
    assert {"  Survey\\u{7}", "    size: 107 → 108", "    the geometry changed", "    size: 107"} <= set(lines)
    assert all(len(it) <= 80 and it.isprintable() for it in lines) and run.said == ""
    assert versions(log(program, URL, 7, "--columns=name"))[2] == (2, "changed", {}, True)
    program.run("log", URL, 7, "--columns=nmae", code=2).says('"nmae"', "no kept release has it")
    program.run("log", URL, 8, code=1).says('cannot find the feature "8"')
    program.run("log", URL, code=2).says("<ID>")


def test_each_table_with_the_id_has_its_versions(town):
    town.push("--all-tables")
    owner = town.rows("parcels")[3]["proprietor"]
    town.rows("parcels")[3]["proprietor"] = "The town"
    town.push()
    del town.tables["buildings"]
    town.push("--allow-schema-change")
    url = "store/releases/town"
    found = [(it["table"], it["release"], it["change"]) for it in log(town.program, url, 3)["versions"]]
    assert found[:2] == [("buildings", 3, "deleted"), ("parcels", 2, "changed")]
    assert {("buildings", 1, "added"), ("parcels", 1, "added")} <= set(found[2:])
    changed, _ = versions(log(town.program, url, 3, "--tables=parcels"))
    assert changed == (2, "changed", {"proprietor": (owner, "The town")}, False)
    town.program.run("log", url, 3, "--tables=lakes", code=2).says('"lakes"', '"buildings"')


def test_a_withheld_value_is_not_shown(dataset):
    dataset.change()
    dataset.push("--drop-columns=name", "--allow-schema-change")
    report = log(dataset.program, URL, "p1")
    assert [it[2] for it in versions(report)] == [{}, {"size": (101, 102)}, {"size": (None, 101)}]
    assert report["withheld_columns"] == ["name"] and "Parcel" not in json.dumps(report)
    printed = dataset.program.run("log", URL, "p1", "--columns=name").printed
    assert "only withheld columns changed" in printed and "Parcel" not in printed


def test_a_feature_of_a_withheld_table_is_not_found(town):
    town.push("--all-tables")
    town.push("--tables=parcels", "--allow-schema-change")
    assert {it["table"] for it in log(town.program, "store/releases/town", 3)["versions"]} == {"parcels"}
    town.program.run("log", "store/releases/town", 3, "--tables=buildings", code=1).says("withholds its table")


def test_the_history_goes_on_beyond_a_lost_manifest(dataset):
    for _ in range(3):
        dataset.change()
    for name in ["2.json", f"files/{json.loads(dataset.place.read('3.json'))['parent']}.json"]:
        Path(URL, name).unlink()
    report = log(dataset.program, URL, "p1")
    sizes = [(number, values["size"]) for number, _, values, _ in versions(report)]
    assert (sizes, report["skipped_releases"]) == ([(4, (103, 104)), (3, (101, 103)), (1, (None, 101))], [2])


def test_releases_of_both_formats_give_the_changes_of_their_sources(program):
    unpack("store")
    program.push(parcels_file(4), *STORE, LIMIT)
    sources = {night: parcels(night) for night in range(1, 5)}

    def outline(found):
        return [(number, change, set(values), geometry) for number, change, values, geometry in found]

    # One feature for each kind of history, both of the small and of the large ones.
    kinds = {}
    for rows in sources.values():
        for key, row in rows.items():
            changes = tuple((it[0], it[1], it[3]) for it in expected(sources, key))
            kinds[changes, row["geom"] is not None and len(row["geom"].wkb) > 2048] = key
    assert len(kinds) > 5 and any(is_large for _, is_large in kinds)
    for key in kinds.values():
        assert outline(versions(log(program, URL, key))) == outline(expected(sources, key)), key


def test_only_the_parts_at_the_place_of_the_feature_are_read(program, web):
    chance = random.Random(1)
    text = lambda: chance.randbytes(300).hex()  # noqa: E731
    rows = {it: {"name": text(), "geom": shapely.Point(it % 100, it // 100)} for it in range(6000)}
    sources = {}
    for night in range(1, 6):
        for key in chance.sample(range(1, 6000), 340):
            rows[key] = rows[key] | {"name": text()}
        rows[0] = lake(400 + night // 2)
        program.push(write(rows), *STORE, *ANYTHING, *["--resend"] * (night == 5))
        sources[night] = dict(rows)
    stored = sum(it.stat().st_size for it in Path(URL).glob("files/*"))
    for key in [0, 3333]:
        assert versions(log(program, f"{web.url}/releases/parcels", key)) == expected(sources, key)
        requests = web.take_requests()
        assert not [it for it in requests if "/geom/" in it.path]
        assert len({it.path for it in requests}) == len(requests) <= 26
        assert sum(it.sent for it in requests) < stored / 5
