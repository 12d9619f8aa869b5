"""Builds and runs the tests in Rust, with cargo-nextest and the settings in `.config/nextest.toml`."""

import json
import re
import subprocess
import tomllib
from pathlib import Path

from . import ROOT

# The packages whose tests are one program, with its name and its folder. Each other package has unit tests.
PROGRAMS = {
    "geoclaim-tests": ("suite", "tests/suite"),
    "geoclaim-oracle-tests": ("oracles", "tests/oracles"),
    "geoclaim-repository-tests": ("repository", "tests/repository"),
}
CORE = tomllib.loads((ROOT / ".config/nextest.toml").read_text("utf-8"))["profile"]["core"]["default-filter"]
CORE_FILTERS = re.findall(r"test\((.*?)\)", CORE)


def is_in_core(name_filter: str) -> bool:
    return any(name in name_filter for name in CORE_FILTERS)


def may_match(folder: Path, name_filter: str) -> bool:
    """Returns whether the sources in a folder may have such a test. An error to the safe side only costs a build."""
    *parents, last = name_filter.split("::")
    for file in folder.rglob("*.rs"):
        text = file.read_text("utf-8")
        # The tests of the repository have their folder in their names, and `for_both!` makes a module for each sink.
        modules = [*file.relative_to(folder.parent).with_suffix("").parts, *re.findall(r"mod (\w+) \{", text)]
        path = "::".join(modules) + ("::gpkg::postgis::" if "for_both!" in text else "::")
        has_name = last in path or re.search(rf"fn \w*{re.escape(last)}", text)
        if re.search(r"#\[(tokio::)?test|for_both!", text) and has_name and all(f"{name}::" in path for name in parents):
            return True
    return False


def targets(filters: list[str]) -> list[str]:
    """Returns the options of Cargo for the test programs that the filters need, or without a filter for the core."""
    metadata = json.loads(subprocess.check_output(["cargo", "metadata", "--no-deps", "--format-version=1"], cwd=ROOT))
    folders = {package["name"]: Path(package["manifest_path"]).parent / "src" for package in metadata["packages"]}
    if filters:
        libraries = [name for name, folder in folders.items() if any(may_match(folder, text) for text in filters)]
        programs = [name for name, (_, folder) in PROGRAMS.items() if any(may_match(ROOT / folder, text) for text in filters)]
    else:
        libraries = [name for name in re.findall(r"package\((.*?)\)", CORE) if name not in PROGRAMS]
        programs = list(PROGRAMS)
    if not libraries and not programs:
        return []
    # This package gives each dependency the features that it has in the whole workspace, so nothing is built twice.
    packages = [f"--package={name}" for name in ["geoclaim-test-features", *libraries, *programs]]
    return packages + [f"--test={PROGRAMS[name][0]}" for name in programs] + (["--lib"] if libraries else [])


def build(options: list[str]) -> list[str]:
    """Returns the paths of the programs and examples."""
    printed = subprocess.check_output(["cargo", "build", "--message-format=json-render-diagnostics", *options])
    messages = [json.loads(line) for line in printed.splitlines()]
    return [message["executable"] for message in messages if message.get("executable") and not message["profile"]["test"]]
