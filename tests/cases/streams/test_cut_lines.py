"""A line that a kill has cut does not spoil the next one."""

import json
import subprocess

import shapely

from program import PATIENCE
from regional import feature


def test_appended_lines_begin_on_a_new_line_and_leave_no_blank_one(program):
    (program.folder / "zone.json").write_text(json.dumps(feature("zone", shapely.Point(1, 1))))
    program.run("publish", "zone.json", "--local=data")
    command = [program.path, "consume", "--aoi=0,0,4,4", "--local=data", "--sink=stdout:", "--until-end"]
    options = {"env": program.env, "stderr": subprocess.DEVNULL, "timeout": PATIENCE}
    line = subprocess.run(command, stdout=subprocess.PIPE, check=True, **options).stdout
    assert line.startswith(b"{") and line.count(b"\n") == 1
    assert json.loads(line)["id"] == "zone"

    file = program.folder / "lines.jsonl"
    for before, kept in [(b"", b""), (line, line), (line + line[:20], line + line[:20] + b"\n")]:
        file.write_bytes(before)
        # As `>>` does, this opens the file only for writing.
        with file.open("ab") as out:
            subprocess.run(command, stdout=out, check=True, **options)
        assert file.read_bytes() == kept + line
