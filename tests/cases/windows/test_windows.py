"""What only Windows has, and what moves between Windows and Linux."""

import json
import os
import shutil
import signal
from pathlib import Path

import pytest

from copies import GeoPackage, PostGis
from dataset import Dataset, lake
from nginx import nginx
from places import TOPIC, Directory
from program import changes, tool, wait_until
from town import Town

WINE = Path(os.environ["WINEPREFIX"])
USER = WINE / "drive_c/users" / tool("id", "-un").strip()


def on_drive(path):
    return "Z:" + str(path).replace("/", "\\")


def test_both_systems_write_the_same_files_and_read_those_of_the_other(program, linux):
    towns = {}
    for name, each in [("windows", program), ("linux", linux)]:
        town = towns[name] = Town(each)
        town.address = ["--store", name, "--dataset", "town"]
        town.push("--all-tables", "--describe")
        dataset = Dataset(each, Directory(Path(name)))
        dataset.rows["lake"] = lake()
        dataset.push()

    def content(store):
        return sorted(it.name for it in Path(store).rglob("*") if it.suffix in (".parquet", ".zst"))

    def tallies(store):
        return [
            [it["tally"] for it in json.loads(file.read_text())["tables"]]
            for file in sorted(Path(store).glob("releases/*/1.json"))
        ]

    assert len(content("linux")) > 10 and content("windows") == content("linux")
    assert tallies("windows") == tallies("linux")
    for store, reader, writer in [("windows", linux, program), ("linux", program, linux)]:
        town, copy = towns[store], GeoPackage(f"{store}.gpkg")
        reader.pull(copy, "--store", store, "--dataset=town")
        town.assert_in(copy)
        town.night()
        town.program = reader
        town.push()
        # The copy moves to the other system, which has another name for the store.
        assert changes(writer.pull(copy, "--store", store)) == (3, 1, 3)
        town.assert_in(copy)
        reader.run("verify", copy, "--store", store)


def test_drives_backslashes_and_the_profile_of_the_user(program):
    folder = USER / "Meine Karten"
    folder.mkdir()
    dataset = Dataset(program, None)
    source = on_drive(program.folder / dataset.write("Flurstücke 1.geojsonl"))
    settings = USER / "AppData/Roaming/geoclaim/geoclaim.env"
    settings.parent.mkdir()
    settings.write_bytes("\ufeffGEOCLAIM_STORE=~\\Meine Karten\\Ablage\r\n".encode())
    try:
        program.push(source, "--dataset", TOPIC)
    finally:
        settings.unlink()
    copy = rf"C:\users\{USER.name}\Meine Karten\Süd.gpkg"
    program.pull(rf"C:\users\{USER.name}\Meine Karten\Ablage\releases\{TOPIC}" + "\\", copy)
    program.pull(copy)
    program.pull("url.gpkg", "--store", f"file:///C:/users/{USER.name}/Meine%20Karten/Ablage")
    dataset.assert_in(GeoPackage(folder / "Süd.gpkg"))
    dataset.assert_in(GeoPackage("url.gpkg"))


def test_push_and_status_take_the_urls_of_windows(program):
    source = Dataset(program, None).write()
    store, uri = on_drive(program.folder / "store"), f"file:///Z:{program.folder}/store"
    program.env |= {"GEOCLAIM_STORE": store, "GEOCLAIM_TOPIC": TOPIC}
    program.run("push", source, "unmounted\\releases\\2027\\", code=2).says("does not exist")
    for url in ["store\\releases\\a\\", rf"{store}\releases\b", f"{uri}/releases/c/"]:
        assert [program.push(source, url)["is_new"] for _ in range(2)] == [True, False]
    del program.env["GEOCLAIM_STORE"], program.env["GEOCLAIM_TOPIC"]
    for url in [store, uri]:
        [status] = program.run("status", url, "--report=json").reports
        assert [it["topic"] for it in status["datasets"]] == ["a", "b", "c"]


@pytest.mark.parametrize(("name", "cause"), [("NUL", "device"), ("com1.x", "device"), ("a.", "dot"), ("Parcels", "only in case")])
def test_a_name_that_windows_would_confuse_is_refused(dataset, name, cause):
    before = dataset.place.files()
    dataset.program.run("push", dataset.write(), "--store=store", "--dataset", name, code=2).says(cause)
    assert dataset.place.files() == before


def test_the_gdal_of_the_newest_qgis_is_started_or_the_message_says_how_to_name_one(program):
    tool("ogr2ogr", "parcels.shp", Dataset(program, None).write())
    push = ["push", "parcels.shp", "--store=store", "--dataset", TOPIC]
    program.run(*push, code=(1, 2)).says("install QGIS", "GEOCLAIM_GDAL_FOLDER")

    folders = [WINE / "drive_c/Program Files" / it for it in ["QGIS 3.4", "QGIS 3.40.5", "QGIS 3.8.1"]]
    tool("x86_64-w64-mingw32-gcc", Path(__file__).with_name("gdal.c"), "-o", "ogrinfo.exe")
    try:
        for folder in folders:
            (folder / "share/proj").mkdir(parents=True)
            (folder / "share/proj/proj.db").touch()
            (folder / "bin").mkdir()
            shutil.copy("ogrinfo.exe", folder / "bin")
        program.run(*push, code=(1, 2)).says(r"QGIS 3.40.5\bin\ogrinfo.exe with C:\Program Files\QGIS 3.40.5")
        program.env["GEOCLAIM_GDAL_FOLDER"] = r"C:\Program Files\QGIS 3.4\bin"
        program.run(*push, code=(1, 2)).says(r"QGIS 3.4\bin\ogrinfo.exe")
    finally:
        for folder in folders:
            shutil.rmtree(folder)


def test_ctrl_c_ends_a_following_pull_cleanly(dataset):
    with dataset.program.start("pull", "copy.gpkg", *dataset.place.reading, "--follow") as run:
        wait_until(lambda: "has release 1" in run.output(1) or run.has_ended())
        # Wine turns this signal into Ctrl-C.
        run.process.send_signal(signal.SIGINT)
        run.end().says("Ctrl-C again")
    dataset.assert_in(GeoPackage("copy.gpkg"))


def test_kafka_is_refused_with_its_cause(program):
    program.run("consume", "--brokers=127.0.0.1:1", "--topic=t", "--store=s", "--aoi=0,0,1,1", "--sink=a.gpkg", code=2).says(
        "kafka only on Linux"
    )


@pytest.mark.nginx
def test_https_needs_a_known_authority(dataset):
    program = dataset.program
    with nginx(program.folder / "nginx", f"location /data/ {{ alias {dataset.place.path}/; }}") as url:
        address = f"{url}/releases/{TOPIC}/"
        program.run("pull", address, "none.gpkg", code=(1, 2)).says("certificate")
        shutil.copy("nginx/authority.pem", "authority.pem")
        program.env["SSL_CERT_FILE"] = on_drive(program.folder / "authority.pem")
        program.pull(address, "file.gpkg")
    dataset.assert_in(GeoPackage("file.gpkg"))


@pytest.mark.postgis
def test_a_copy_in_postgis_follows_and_is_a_source(dataset):
    copy = PostGis()
    dataset.pull(copy)
    dataset.change()
    assert changes(dataset.program.pull(copy)) == (0, 1, 0)
    dataset.assert_in(copy)
    assert dataset.program.push(copy, "--input-layer", TOPIC, "--store=second", "--dataset=again")["features"] == 10


def test_a_wildcard_takes_either_case(program):
    for name in ["a.geojson", "B.GEOJSON"]:
        Path(name).write_text(json.dumps({"type": "Feature", "id": name, "geometry": None, "properties": {}}))
    [report] = program.run("push", "*.geojson", "--store=s", "--dataset=d", "--report=json").reports
    assert report["added"] == 2


def test_a_backslash_that_hides_a_quote_is_named(program):
    # The program gets this for: --store "C:\my store\" --dataset d
    program.run("push", "a.geojson", "--store", 'C:\\my store" --dataset d', code=2).says("leave that backslash out")
