"""What the manual quotes is true, and its index is whole. `tests/repository/manual.rs` checks the links."""

import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]


def page(name):
    return (ROOT / name).read_text("utf-8")


def test_the_index_has_each_page():
    indexes = [ROOT / "docs/README.md", ROOT / "docs/datasets/README.md"]
    links = [(index.parent / link).resolve() for index in indexes for link in re.findall(r"\]\(([^)#]+)", page(index))]
    pages = set(ROOT.glob("docs/**/*.md"))
    assert len(pages) > 30 and pages - set(links) == set()


# Doctests have all Cargo features, so they do not notice one that a page lacks.
NEEDED_FEATURES = {
    "Connection::local": "gpkg",
    '.gpkg"': "gpkg",
    "Connection::kafka": "kafka",
    "s3://": "aws",
    "postgres://": "postgis",
    "tokio::main": "macros",
    "tokio::signal": "signal",
    "tokio::sync": "sync",
    "derive(serde": "derive",
    "with_env_filter": "env-filter",
}


def test_each_rust_example_is_a_doctest_as_printed_and_its_page_has_its_dependencies():
    compiled = re.findall(r'#\[doc = include_str!\("\.\./(.*)"\)\]', page("src/lib.rs"))
    pages = ["README.md", *(path.relative_to(ROOT).as_posix() for path in ROOT.glob("docs/**/*.md"))]
    assert {name for name in pages if "```rust" in page(name)} == set(compiled)
    crates = {"geoclaim", "geoclaim_shard", "serde", "serde_json", "tempfile", "tokio", "tokio_postgres"}
    crates |= {"tracing", "tracing_subscriber"}
    for name in compiled:
        assert f'"/{name}"' in page("Cargo.toml"), f"the package lacks {name}"
        manifests = "".join(re.findall(r"```toml\n\[dependencies\]\n(.*?)```", page(name), re.DOTALL))
        lines = re.findall(r"^([\w-]+) = ([^#\n]*)", manifests, re.MULTILINE)
        dependencies = {crate.replace("-", "_"): options for crate, options in lines}
        for flags, code in re.findall(r"```rust([^\n]*)\n(.*?)```", page(name), re.DOTALL):
            assert flags in ["", ",no_run"], f"{name} has an example that is not compiled:\n{code}"
            assert not re.search(r"^\s*#( |$)", code, re.MULTILINE), f"{name} has a hidden line:\n{code}"
            used = {crate for crate in crates if f"{crate}::" in code}
            assert used <= dependencies.keys(), f"{name} lacks a dependency of:\n{code}"
            given = "".join(dependencies[crate] for crate in used)
            missing = [feature for text, feature in NEEDED_FEATURES.items() if text in code and f'"{feature}"' not in given]
            assert missing == [], f"{name} lacks features of:\n{code}"


def test_the_program_has_each_message_that_is_explained():
    crates = [".", "cli", "common", "consumer", "datasets", "geometry", "producer", "shard", "sources", "table"]
    crates.append("datasets/copies")
    files = [it for crate in crates for it in (ROOT / crate).glob("src/**/*.rs")]
    texts = [it.read_text("utf-8").split("\n#[cfg(test)]\nmod tests {")[0] for it in files if it.name != "tests.rs"]
    code = re.sub(r"\\\n\s*|(?m:^\s*//.*)", "", "".join(texts))
    explained = page("docs/guides/troubleshooting.md") + page("docs/datasets/troubleshooting.md")
    messages = re.findall(r"^\| `([^`]+)` \|", explained, re.MULTILINE)
    missing = [it for it in messages if not re.search(".*".join(map(re.escape, it.split("…"))), code)]
    assert len(messages) > 10 and missing == []


def measured(label):
    """Returns the figure in the one row of the benchmarks that begins with the label."""
    [figure] = re.findall(rf"^\| {re.escape(label)}[^|]*\| ([\d.,]+)", page("docs/reference/benchmarks.md"), re.MULTILINE)
    return float(figure.replace(",", ""))


def test_the_speeds_of_the_readme_are_those_of_the_benchmarks_with_two_digits():
    labels = [
        "countries published",
        "countries read by a handler",
        "delay of a small event",
        "delay of a feature of 4.6 MB",
        "delay of a feature of 30 MB",
        "buildings acknowledged a second",
        "events routed a second",
        "a killed handler",
        "peak resident memory of the publisher",
        "peak resident memory of the handler",
    ]
    last_cells = re.findall(r"\| (\d[^|\n]*)\|$", page("README.md").split("## Speed")[1], re.MULTILINE)
    quoted = re.findall(r"[\d.]+", " ".join(last_cells).replace(",", ""))
    assert [float(figure) for figure in quoted] == [float(f"{measured(label):.2g}") for label in labels]


def test_the_help_and_the_packages_open_like_the_readme(program):
    sentence = page("README.md").split("\n\n")[1].removesuffix(".")
    assert page("src/lib.rs").startswith(f"//! {sentence}.\n")
    assert page("python/geoclaim/__init__.py").startswith(f'"""{sentence}.\n')
    for manifest in ["Cargo.toml", "cli/Cargo.toml", "pyproject.toml"]:
        assert f'description = "{sentence}' in page(manifest), manifest
    for flag in ["-h", "--help"]:
        text = program.run(flag).printed
        assert text.splitlines()[0] == sentence
        assert text.index("Streams:") < text.index("Datasets:")


def test_each_guarantee_names_tests_and_options_that_exist():
    text = page("docs/concepts/guarantees.md")
    tests = re.findall(r"`([a-z_:]+)::([a-z0-9_]*)`", text)
    for module, name in tests:
        paths = [ROOT / "tests" / it / module.replace("::", "/") for it in ["suite", "oracles", "cases"]]
        files = [it for path in paths for it in [path / "mod.rs", path.with_suffix(".rs"), path.with_suffix(".py")]]
        [code] = [page(it) for it in files if it.exists()]
        assert not name or f"fn {name}" in code or f"def {name}" in code, f"{module}::{name}"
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
