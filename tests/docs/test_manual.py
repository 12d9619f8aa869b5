"""What the manual quotes is true, and its index is whole. `tests/repository/manual.rs` checks the links."""

import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def page(name):
    return (ROOT / name).read_text("utf-8")


def test_the_index_has_each_page():
    pages = [it.relative_to(ROOT / "docs").as_posix() for it in ROOT.glob("docs/*/*.md")]
    assert len(pages) > 30 and [it for it in pages if f"]({it})" not in page("docs/README.md")] == []


def test_the_program_has_each_message_that_is_explained():
    crates = [".", "cli", "common", "consumer", "copies", "geometry", "producer", "sources", "table"]
    files = [it for crate in crates for it in (ROOT / crate).glob("src/**/*.rs")]
    texts = [it.read_text("utf-8").split("\n#[cfg(test)]\nmod tests {")[0] for it in files if it.name != "tests.rs"]
    code = re.sub(r"\\\n\s*|(?m:^\s*//.*)", "", "".join(texts))
    messages = re.findall(r"^\| `([^`]+)` \|", page("docs/guides/troubleshooting.md"), re.MULTILINE)
    missing = [it for it in messages if not re.search(".*".join(map(re.escape, it.split("…"))), code)]
    assert len(messages) > 10 and missing == []


def test_the_downloads_of_the_readme_are_those_of_the_benchmarks():
    sizes = re.findall(r"([\d,]+) kB", page("README.md"))
    benchmarks = page("docs/reference/benchmarks.md")
    assert len(sizes) == 3 and [it for it in sizes if f"| {it} kB " not in benchmarks and f"kB | {it} |" not in benchmarks] == []


def test_each_guarantee_names_tests_and_options_that_exist():
    text = page("docs/concepts/guarantees.md")
    tests = re.findall(r"`([a-z_:]+)::([a-z0-9_]*)`", text)
    for module, name in tests:
        paths = [ROOT / "tests" / it / module.replace("::", "/") for it in ["suite", "oracles"]]
        [code] = [page(it) for path in paths for it in [path / "mod.rs", path.with_suffix(".rs")] if it.exists()]
        assert not name or f"fn {name}" in code, f"{module}::{name}"
    options = set(re.findall(r"(?<= |`)--[a-z][a-z-]+", text))
    assert options <= set(re.findall(r"--[a-z-]+", page("docs/reference/command-line.md")))
    assert len(tests) > 20 and len(options) > 10


def test_the_first_help_is_short_and_the_others_are_one_step_away(program):
    commands = lambda text: set(re.findall(r"^  (\w+)  ", text.split("Options:")[0], re.MULTILINE))  # noqa: E731
    short = program.run("-h").printed
    assert program.run(code=2).said.strip() == short.strip()
    assert {"push", "pull", "consume"} < commands(short) and len(commands(short)) <= 13
    described = set(re.findall(r"^## `geoclaim (\w+)`", page("docs/reference/command-line.md"), re.MULTILINE))
    assert commands(program.run("--help").printed) == described
    assert "--brokers" not in program.run("push", "-h").printed
    of_all, of_topics = program.run("push", "--help").printed.split("Only for a dataset with a topic:")
    assert "--store <URL>" in of_all and "--brokers <" not in of_all and "--brokers <" in of_topics
