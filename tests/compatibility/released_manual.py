"""The code that the user documentation of the latest release shows, with the exceptions applied. See README.md."""

import difflib
import re
import shutil
import tomllib
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
# Only the latest release has this folder.
[PINNED] = HERE.glob("*/manual")
# The heading of the steps in docs/upgrading.md. That section exists once there is a step.
STEPS = "From 0.2.0"

# The languages of the blocks that run.
COMMANDS = ["sh", "crontab", "sql", "python", "py"]

# Each page with commands is in at least one of the next four collections.

# The `sh` blocks of these pages need only an empty folder and the sample.
STANDALONE = [
    "README.md",
    *(f"docs/concepts/{name}.md" for name in ["copies", "event-ids", "geometries", "handlers", "partial-fetch"]),
    *(f"docs/concepts/{name}.md" for name in ["patches", "private-columns", "selection", "state", "streams"]),
    *(f"docs/datasets/{name}.md" for name in ["changes", "damage", "databases", "geometries"]),
    *(f"docs/datasets/{name}.md" for name in ["history", "own-values", "push-and-pull", "web-pages", "withholding"]),
    "docs/datasets/table-to-offices.md",
    "docs/guides/install.md",
]

# Those of these pages also need the variables of a topic on Kafka.
ON_KAFKA = ["docs/concepts/router.md", "docs/guides/stream-on-kafka.md"]

WHOLE_PATH = "docs::test_path::test_a_database_reaches_three_regions"

# These files need data, a service or a table. The values are filters of `tests/run` for the tests that provide them.
WITH_SETUP = {
    "README.md": ["python::test_docs::test_the_examples_of_the_readme"],
    "docs/datasets/changes-and-clusters.md": ["python::test_cluster::"],
    "docs/datasets/mirror.md": ["datasets::test_unattended::test_a_mirror_is_whole"],
    "docs/datasets/monthly-geoparquet.md": ["docs::test_guides::test_a_month_changes"],
    "docs/datasets/qgis.md": ["docs::test_guides::test_a_district_gets"],
    "docs/datasets/schedule.md": ["docs::test_guides::test_each_scheduler"],
    "docs/datasets/web-service.md": ["docs::test_guides::test_each_week", "docs::test_guides::test_an_archive"],
    "docs/guides/follow-a-table.md": ["streams::test_followed_tables::test_the_guide_goes", WHOLE_PATH],
    "docs/guides/http-producer.md": ["docs::test_http_producer::test_the_commands_of_the_guide"],
    "docs/guides/http-service.md": ["docs::test_http_service::test_the_commands_of_the_guide", WHOLE_PATH],
    "docs/guides/load-test.md": ["docs::test_path::test_the_table_of_the_shard"],
    "docs/guides/monitoring.md": ["says_that_it_is_ready"],
    "docs/guides/python-feed.md": ["python::test_feed::test_the_guide_runs"],
    "docs/guides/runbook.md": ["docs::test_path::test_a_new_region", "docs::test_path::test_a_split"],
    "docs/guides/shard.md": ["docs::test_path::test_the_shard_follows"],
    "docs/guides/troubleshooting.md": ["docs::test_path::test_a_split_leaves"],
    "docs/reference/envelope.md": ["publish::envelope_forms::the_program_in_the_documentation"],
    "docs/reference/kafka-input.md": ["streams::test_change_events::"],
    "docs/reference/python.md": ["python::test_docs::"],
    "examples/compare.py": ["python::test_cluster::test_the_job_pushes"],
    "examples/github-workflow.yml": ["docs::test_guides::test_each_scheduler"],
    "examples/http/FeatureTable.java": ["docs::test_http_service::test_the_table_equals"],
    "examples/http/producer.mjs": ["docs::test_http_producer::"],
    "examples/service/README.md": ["library::service::the_commands_of_the_guide"],
    "examples/weekly.sh": ["docs::test_guides::test_each_week"],
}

# Today's places of the release's pages that have moved.
MOVED: dict[str, str] = {}

# These pages have commands that name the reader's own servers and files. The program only parses them, as it does
# with the `shell` blocks of any page.
ILLUSTRATIONS = [
    "docs/concepts/retention.md",
    "docs/guides/deployment.md",
    *(f"docs/reference/{name}.md" for name in ["command-line", "kafka-input", "plain-topics", "settings"]),
]


def exceptions() -> list[dict[str, str]]:
    listed: list[dict[str, str]] = tomllib.loads((HERE / "exceptions.toml").read_text("utf-8"))["exceptions"]
    return listed


def upgrade_steps() -> str:
    """Returns the steps since the release as one line, which is empty while there are none."""
    sections = current("docs/upgrading.md").split("\n## ")
    return "".join(" ".join(section.split()) for section in sections if section.startswith(f"{STEPS}\n"))


def files() -> list[str]:
    return sorted(path.relative_to(PINNED).as_posix() for path in PINNED.rglob("*") if path.is_file())


def released(name: str) -> str:
    """Returns a file of the release as a user has it who has taken the upgrade steps."""
    text = (PINNED / name).read_text("utf-8")
    for exception in exceptions():
        if exception["file"] == name:
            text = text.replace(exception["old"], exception["new"])
    return text


def current(name: str) -> str:
    path = ROOT / MOVED.get(name, name)
    return path.read_text("utf-8") if path.exists() else ""


def blocks(text: str, language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```", text, re.DOTALL | re.MULTILINE)


def changed_blocks(name: str, language: str) -> list[str]:
    """Returns the blocks of the release that today's page lacks, so that no other test runs them."""
    today = blocks(current(name), language)
    return [block for block in blocks(released(name), language) if block not in today]


def with_released_blocks(name: str) -> str:
    """Returns today's page, in which each changed block of the release has replaced the new one that is most like it."""
    text = current(name)
    for language in COMMANDS:
        if language == "sh" and name in STANDALONE:
            continue
        unchanged = blocks(released(name), language)
        successors = [block for block in blocks(text, language) if block not in unchanged]
        for block in changed_blocks(name, language):
            if not successors:
                hint = f"run it in tests/cases/docs/test_released_manual.py, and take the page out of WITH_SETUP in {__file__}"
                raise SystemExit(f"cannot run this block of {name}: today's page has none in its place; hint: {hint}\n{block}")
            [successor] = difflib.get_close_matches(block, successors, n=1, cutoff=0)
            successors.remove(successor)
            text = text.replace(f"```{language}\n{successor}```", f"```{language}\n{block}```", 1)
    return text


def write_manual(folder: Path) -> list[str]:
    """Copies today's manual with the release's code into a folder. Returns the filters of the tests that this affects."""
    for name in ["docs", "examples"]:
        shutil.copytree(ROOT / name, folder / name)
    filters = set()
    for name, tests in WITH_SETUP.items():
        text = with_released_blocks(name) if name.endswith(".md") else released(name)
        path = folder / MOVED.get(name, name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, "utf-8")
        if text != current(name):
            filters.update(tests)
    return sorted(filters)
