#!/usr/bin/env python3
"""Checks that the code in the user documentation of the latest release works today: check-manual.py [rust] [commands]

rust       compiles its examples and Rust blocks, and documented-paths.rs. This is the default
commands   runs the tests of today's pages again, with those blocks of the release that have changed. This is slow

tests/cases/docs/test_released_manual.py checks the exceptions, and the pages that need no setup. See README.md.
"""

import json
import os
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path
from typing import Any

from released_manual import HERE, ROOT, blocks, files, released, write_manual


def cargo(*arguments: str) -> list[Any]:
    """Returns the lines of JSON that Cargo prints."""
    run = subprocess.run(["cargo", *arguments, "--locked"], cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True)
    return [json.loads(line) for line in run.stdout.splitlines()]


class Workspace:
    """Compiles files against the crates as Cargo has built them. Another manifest would compile all dependencies again."""

    def __init__(self) -> None:
        [metadata] = cargo("metadata", "--format-version=1")
        self.packages = {package["name"]: package for package in metadata["packages"] if package["source"] is None}
        self.dependencies = {node["id"]: node["deps"] for node in metadata["resolve"]["nodes"]}
        self.libraries: dict[str, Path] = {}
        self.folders: set[Path] = set()
        messages = cargo("build", "--workspace", "--lib", "--message-format=json-render-diagnostics")
        artifacts = [message for message in messages if message["reason"] == "compiler-artifact"]
        # A crate that a macro or a build script uses can be built a second time, with fewer features. The last one counts.
        for artifact in sorted(artifacts, key=lambda artifact: len(artifact["features"])):
            if "custom-build" in artifact["target"]["kind"]:
                continue
            paths = [Path(name) for name in artifact["filenames"]]
            self.folders.update(path.parent for path in paths)
            # A macro has no rmeta.
            self.libraries[artifact["package_id"]] = next((path for path in paths if path.suffix == ".rmeta"), paths[0])

    def compiles(self, file: Path, package_name: str) -> bool:
        """Checks a file and its tests as an example of a package. rustc prints the errors."""
        package = self.packages[package_name]
        crates = {dependency["name"]: dependency["pkg"] for dependency in self.dependencies[package["id"]]}
        crates[package_name.replace("-", "_")] = package["id"]
        command = ["rustc", str(file), "--edition=2024", "--test", "--crate-name=released", "--cap-lints=allow"]
        command += [f"--extern={name}={self.libraries[crate]}" for name, crate in crates.items() if crate in self.libraries]
        command += [f"-Ldependency={folder}" for folder in self.folders]
        with tempfile.TemporaryDirectory() as output:
            return subprocess.call([*command, "--emit=metadata", f"--out-dir={output}"], cwd=ROOT) == 0

    def lost_features(self, manifest: str) -> list[str]:
        """Returns the Cargo features of geoclaim that a manifest names, and that no longer exist."""
        dependencies = tomllib.loads(manifest)["dependencies"]
        named = [(name, entry) for name, entry in dependencies.items() if name.startswith("geoclaim")]
        features = [(name, feature) for name, entry in named for feature in entry.get("features", [])]
        return [f"{name}/{feature}" for name, feature in features if feature not in self.packages[name]["features"]]


def write_sources(folder: Path) -> list[tuple[Path, str]]:
    """Writes the Rust code of the release. Returns the first file of each program, and the package that it uses."""
    programs = []
    for name in files():
        code = released(name) if name.endswith(".rs") else "".join(blocks(released(name), "rust.*?"))
        if not code:
            continue
        path = (folder / name).with_suffix(".rs")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(code, "utf-8")
        is_module = path.parent.parent.name == "examples" and path.name != "main.rs"
        if not is_module:
            programs.append((path, "geoclaim-consumer" if name.startswith("consumer/") else "geoclaim"))
    return programs


def check_rust(folder: Path) -> list[str]:
    """Returns what has failed."""
    workspace = Workspace()
    programs = [*write_sources(folder), (HERE / "documented-paths.rs", "geoclaim")]
    failed = [str(file) for file, package in programs if not workspace.compiles(file, package)]
    print(f"{len(programs) - len(failed)} of {len(programs)} Rust programs of the release compile", flush=True)

    manifests = [block for name in files() for block in blocks(released(name), "toml") if "[dependencies]" in block]
    return failed + [feature for manifest in manifests for feature in workspace.lost_features(manifest)]


def check_commands(folder: Path) -> list[str]:
    """Returns what has failed."""
    filters = write_manual(folder)
    print(f"the tests to run again with the release's blocks: {' '.join(filters) or 'none'}", flush=True)
    if filters and subprocess.call([ROOT / "tests/run", "--locked", *filters], env=os.environ | {"TEST_MANUAL": str(folder)}):
        return ["the tests above"]
    return []


def main(parts: list[str]) -> None:
    checks = {"rust": check_rust, "commands": check_commands}
    if not set(parts) <= checks.keys():
        sys.exit(__doc__)

    failed = []
    for part in parts or ["rust"]:
        with tempfile.TemporaryDirectory(prefix="released-manual-") as folder:
            failed += checks[part](Path(folder))
    if failed:
        hint = "correct the program, or add the upgrade step and a line in tests/compatibility/exceptions.toml"
        sys.exit(f"cannot follow the manual of the release: {', '.join(failed)} failed; hint: {hint}")


if __name__ == "__main__":
    main(sys.argv[1:])
