"""Runs the chosen tasks of `stream-costs workloads`. Those on the whole table share its topic and its first load."""

import tempfile
from dataclasses import dataclass
from pathlib import Path

import large_features
import steady_feed
import table_stream
from buildings import Buildings
from database import Database
from figures import Figures
from jobs import Variant, empty_site, new_site

TASKS = ("publish", "load", "growth", "feed", "region", "new", "large", "delay")


@dataclass(frozen=True)
class Plan:
    tasks: set[str]
    rows: int
    feed_rate: int
    countries: int
    delay_megabytes: list[float]


def measure_table(variant: Variant, plan: Plan, inputs: Path, figures: Figures) -> None:
    buildings = Buildings(inputs, plan.rows)
    with empty_site(variant) as site:
        published = table_stream.publish(site, buildings)
        table_stream.add_job("publish", variant.name, published, figures)
        table_stream.add_snapshot(site, figures)

        if plan.tasks & {"load", "growth", "feed"}:
            database = Database(site)
            loaded = table_stream.load(site, database, buildings)
            table_stream.add_job("first load", variant.name, loaded, figures)
            seconds = published.clock_seconds + loaded.clock_seconds
            figures.add("publish with the first load, seconds by the clock", variant.name, seconds)
            database.settle()

            if "growth" in plan.tasks:
                with empty_site(variant) as small_site:
                    table_stream.measure_growth(small_site, Buildings(inputs, plan.rows // 10), published, loaded, figures)
            if "feed" in plan.tasks:
                steady_feed.measure(site, database, buildings, plan.feed_rate, figures)

        if "region" in plan.tasks:
            table_stream.measure_region(site, buildings, figures)


def measure_round(variants: list[Variant], plan: Plan, inputs: Path, figures: Figures) -> None:
    """The variants take turns within a round, because the speed of a machine drifts."""
    if "large" in plan.tasks:
        for variant in variants:
            with empty_site(variant) as site:
                large_features.measure_bodies(site, plan.countries, figures)

    if "delay" in plan.tasks:
        for variant in variants:
            with new_site(variant) as site:
                large_features.measure_delays(site, plan.delay_megabytes, figures)

    if "new" in plan.tasks:
        for variant in variants:
            with new_site(variant) as site:
                table_stream.measure_new_features(site, Buildings(inputs, plan.rows // 5), figures)

    if plan.tasks & {"publish", "load", "growth", "feed", "region"}:
        for variant in variants:
            measure_table(variant, plan, inputs, figures)


def measure(variants: list[Variant], plan: Plan, rounds: int, figures: Figures) -> None:
    # A new broker is slow with its first topic and its first group, which would count for the first variant.
    with new_site(variants[0]) as site:
        site.run(*large_features.HANDLER, f"--group={site.topic}", "--until-end")

    with tempfile.TemporaryDirectory() as inputs:
        for number in range(rounds):
            measure_round(variants[::-1] if number % 2 else variants, plan, Path(inputs), figures)
