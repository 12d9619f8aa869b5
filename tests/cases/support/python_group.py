"""A group whose members are loops of `changes` in Python, or the program."""

import os
import sys
from pathlib import Path

from handler_group import HandlerGroup
from program import PROGRAM
from regional import SHORT_SESSION

SUPPORT = Path(__file__).resolve().parent


def link_module(folder):
    """Makes the module of its sources and of the library beside the program, which is much quicker than a wheel."""
    library = Path(PROGRAM).with_name("libgeoclaim_python.so")
    assert library.exists(), f"{library} is not built"
    sources = Path(os.environ.get("GEOCLAIM_TEST_PYTHON_SOURCES") or SUPPORT.parents[2] / "python/geoclaim")
    (folder / "geoclaim").mkdir(parents=True)
    (folder / "geoclaim/_native.so").symlink_to(library)
    for source in sources.glob("*.py"):
        (folder / "geoclaim" / source.name).symlink_to(source)
    return folder


class PythonGroup(HandlerGroup):
    """Its area never changes, because `changes` refuses that."""

    def __init__(self, world, area):
        super().__init__(world, world.name, "python")
        self.area, self.file = area, world.file_of({"python": area})
        self.stall = world.program.folder / "stall"
        self.env = world.program.env | {"PYTHONPATH": str(link_module(world.program.folder / "modules"))}

    def loop(self, *options):
        arguments = ["-S", SUPPORT / "python_member.py", self.group, self.file, *SHORT_SESSION, *options]
        return self.writer(sys.executable, arguments, self.env)
