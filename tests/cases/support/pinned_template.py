"""The jobs of the template that `tests/compatibility/record-template.py` has recorded."""

import contextlib

from followed_table import AREA, Follower

TABLES = ["zones", "stations"]
# With this limit, the disc among the zones is a stored body.
LIMIT = "--inline-limit=4KiB"


def template_of(commit):
    """All tests share a broker, so the topics and the groups of a release have its commit in their names."""
    return f"agency-{commit}.{{table}}"


def local_variables(commit):
    return {"GEOCLAIM_LOCAL": "template-local", "GEOCLAIM_TOPIC": template_of(commit)}


def kafka_variables(commit, brokers):
    return {"GEOCLAIM_BROKERS": brokers, "GEOCLAIM_STORE": "template", "GEOCLAIM_TOPIC": template_of(commit)}


@contextlib.contextmanager
def following_tables(program, database, *options):
    """Yields a follower that has compared each table with its topic."""
    command = ["publish", database, f"--tables={','.join(TABLES)}", "--delete-missing", "--follow", LIMIT, *options]
    with program.start(*command, "--metrics=0", "--report=json", "-v") as run:
        follower = Follower(run)
        follower.wait_for_log("compared the whole table", count=len(TABLES))
        yield follower


def publish_edit(follower, database, statement):
    """Changes rows of one table, and waits until the follower has sent them."""
    words = "published the changed rows"
    rounds = follower.log.count(words)
    database.execute(statement)
    follower.wait_for_log(words, count=rounds + 1)


def copy_options(commit, copy):
    return [AREA, f"--sink={copy}", f"--group={commit}-{type(copy).__name__.lower()}"]


def fill(program, commit, copy):
    """Lets a copy read to the end of each topic. Returns the reports."""
    return program.run("consume", "--until-end", "--report=json", *copy_options(commit, copy)).reports


def unread_lines(program, commit):
    """Returns the changes that the group of `stdout:` has not read yet."""
    return program.run("consume", "--until-end", AREA, "--sink=stdout:", f"--group={commit}-lines").reports
