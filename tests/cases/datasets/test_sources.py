"""A copy follows its own source."""

import shutil

from dataset import WEST
from places import TOPIC
from program import changes


def test_variables_override_the_store_for_one_run(dataset, file):
    program = dataset.program
    dataset.pull(file)
    dataset.change()
    staging = shutil.copytree(dataset.place.path, program.folder / "staging")
    dataset.change()
    for variables in [{"GEOCLAIM_STORE": str(staging)}, {"GEOCLAIM_STORE": str(staging), "GEOCLAIM_TOPIC": TOPIC}]:
        program.env |= variables
        assert program.pull(file)["release"] == 2
        program.run("verify", file, "--repair")
    del program.env["GEOCLAIM_STORE"], program.env["GEOCLAIM_TOPIC"]
    assert program.pull(file)["release"] == 3
    dataset.assert_in(file)


def test_variables_that_add_a_layer_name_the_layers_that_stay(dataset, copy):
    program = dataset.program
    for layer in ["roads", "trees"]:
        dataset.pull(copy, "--layer", layer)
    program.env |= {"GEOCLAIM_STORE": str(dataset.place.path), "GEOCLAIM_TOPIC": TOPIC}
    program.run("pull", copy).says("warning", "not updated: roads, trees")
    del program.env["GEOCLAIM_STORE"], program.env["GEOCLAIM_TOPIC"]
    dataset.change()
    assert [changes(it) for it in program.run("pull", copy, "--report=json").reports] == [(0, 1, 0)] * 3


def test_a_restored_store_behind_a_mirror_is_no_stale_cache(dataset, file):
    program, store = dataset.program, dataset.place.path
    backup = shutil.copytree(store, program.folder / "backup")
    dataset.change()
    dataset.change()
    mirror = shutil.copytree(store, program.folder / "mirror")
    program.pull(file, "--store", mirror, "--topic", TOPIC)
    shutil.rmtree(store)
    backup.rename(store)
    for _ in range(2):
        dataset.change("p2")
        shutil.copytree(store, mirror, dirs_exist_ok=True)
        program.run("pull", file, code=1).says("--release latest")
        program.run("status", file).answers("restored")
    program.pull(file, "--release=latest")
    dataset.assert_in(file)


def test_verify_and_status_take_the_copy_and_name_its_layers(dataset, file):
    dataset.pull(file, WEST)
    dataset.pull(file, "--layer=all")
    file.execute("UPDATE parcels SET size = 0 WHERE id = 'p1'")
    dataset.program.run("verify", file, code=1).answers(
        "the layer all is equal", "the layer parcels is not equal", "1 different: id p1"
    )
    reports = dataset.program.run("verify", file, "--report=json", code=1).reports
    assert {it["layer"]: it["is_equal"] for it in reports} == {"all": True, TOPIC: False}
    dataset.program.run("status", file).answers("areas: within 7.95,47,8.45,48")


def test_a_line_break_in_a_message_or_a_name_begins_no_line(dataset):
    dataset.rows["p1"]["a\n  9  forged"] = 1
    dataset.push("-m", "first\n  8  forged")
    printed = dataset.program.run("status", *dataset.place.reading).answers("first\\n  8").printed
    assert not [line for line in printed.splitlines() if line.startswith(("  8", "  9"))]


def test_a_sweep_deletes_what_it_announces_and_names_its_new_release(dataset):
    dataset.change()
    sweep = ["sweep", "--store", dataset.place.path, "--keep-releases=1"]
    line = "parcels: 2 old releases; the new release 3"
    dataset.program.run(*sweep).answers(line)
    dataset.program.run(*sweep, "--delete").says(line)
    assert [path.name for path in dataset.place.releases.glob("[0-9]*.json")] == ["3.json"]


def test_the_ending_of_a_copy_can_have_capitals(dataset):
    dataset.pull("OUT.GPKG")
    dataset.program.run("verify", "--sink=OUT.GPKG")


def test_a_variable_beside_a_typed_directory_is_not_remembered(dataset, file):
    program = dataset.program
    dataset.pull(file)
    program.env["GEOCLAIM_STORE"] = str(shutil.copytree(dataset.place.path, program.folder / "staging"))
    program.run("pull", file, "--local=topics")
    del program.env["GEOCLAIM_STORE"]
    dataset.change()
    assert program.pull(file)["release"] == 2


def test_a_topic_in_a_variable_names_the_layers_that_stay(dataset, file):
    program = dataset.program
    dataset.pull(file)
    program.run("export", "t.geojson", *dataset.place.reading)
    program.push("t.geojson", "--store=other", "--topic=roads")
    program.pull(file, "--store=other", "--topic=roads")
    program.env["GEOCLAIM_TOPIC"] = TOPIC
    program.run("pull", file).says("warning", "not updated: roads")
