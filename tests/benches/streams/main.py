"""Measures what streams cost with default settings, on Kafka and S3. Prints a table, and each sample on standard error."""

import argparse
import signal
import sys
from pathlib import Path

import broker_load
import failover
import first_copy
import http_listener
import http_sink
import live_router
import lone_events
import many_tables
import regions
import router_backlog
import small_events
import table_follower
import workloads
from figures import BASELINE, Figures
from fleet import Fleet
from jobs import Variant, new_site


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tests/long/stream-costs", description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)

    def command(name: str, subject: str) -> argparse.ArgumentParser:
        it = commands.add_parser(name, help=subject, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
        it.add_argument("program", type=Path, help="a release build of geoclaim")
        it.add_argument("--baseline", type=Path, help="another one, for the ratios")
        it.add_argument("--prefix", default="", help="command that starts each measured job; {} stands for VARIANT-JOB")
        return it

    events = command("events", "publish, a handler and a GeoPackage, with small events")
    events.add_argument("--count", type=int, default=60_000, help="number of buildings")
    events.add_argument("--rounds", type=int, default=3, help="runs of each job")
    readers = small_events.READERS
    events.add_argument("--readers", nargs="*", choices=readers, default=readers, help="jobs after publish")

    work = command("workloads", "a table of buildings with its feed and its copies, and large features")
    work.add_argument("--tasks", nargs="+", choices=workloads.TASKS, default=workloads.TASKS, help="see tests/README.md")
    work.add_argument("--rows", type=int, default=250_000, help="number of buildings; new takes a fifth, and growth also a tenth")
    work.add_argument("--rounds", type=int, default=3, help="runs of each task")
    work.add_argument("--rate", type=int, default=4_000, help="events a second of the feed")
    work.add_argument("--countries", type=int, default=250, help="number of countries in the task large")
    work.add_argument("--megabytes", type=float, nargs="+", default=[5, 30], help="delay sends the countries nearest in size")

    cut = command("regions", "large features in regions that cut them, in several forms of text, and into PostGIS")
    cut.add_argument("--countries", type=int, default=250, help="number of countries")
    cut.add_argument("--bodies", type=int, default=120, help="number of generated bodies of 1 MiB; a quarter are also projected")
    cut.add_argument("--rounds", type=int, default=3, help="runs of each job")

    http = command("http", "the rate of --sink http://, with answers after 5 ms; then after 50 ms, and 1 in 100 after 2 s")
    http.add_argument("--count", type=int, default=20_000, help="number of buildings; the slow answers get a quarter")
    http.add_argument("--rounds", type=int, default=3, help="runs of the job")
    http.add_argument("--calls", type=int, default=16, help="concurrent calls")

    listen = command("listen", "the rates of publish --listen, against those of publish FILE")
    listen.add_argument("--count", type=int, default=60_000, help="number of buildings")
    listen.add_argument("--connections", type=int, default=64, help="callers of the buildings")
    listen.add_argument("--countries", type=int, default=250, help="number of countries, of which those from 1 MB are sent")
    listen.add_argument("--large-connections", type=int, default=16, help="callers of the countries")
    listen.add_argument("--rounds", type=int, default=3, help="runs of each job")

    router = command("router", "a router with live positions, and its restart")
    router.add_argument("--rounds", type=int, default=3, help="rounds of each router")
    router.add_argument("--seconds", type=int, default=10, help="duration of a round")
    router.add_argument("--codecs", nargs="+", default=[], help="compressions to try beside the default, such as lz4 none")
    router.add_argument("--restart", action="store_true", help="also measure a restart, with the default compression")

    lone = command("lone", "the delay of a small event on a quiet stream, direct and behind a router")
    lone.add_argument("--count", type=int, default=100, help="number of events on each route")

    first = command("first", "the first publish of a table, its first loads, and the short runs of a small region")
    first.add_argument("--rows", type=int, default=250_000, help="number of buildings")
    first.add_argument("--inputs", nargs="+", choices=first_copy.INPUTS, default=first_copy.INPUTS, help="what publish reads")
    first.add_argument("--rounds", type=int, default=3, help="runs of each job")

    running = command("broker", "the broker's processor time for running regions, and their rate on a backlog")
    running.add_argument("--regions", type=int, default=20, help="number of handlers, each with its own group")
    running.add_argument("--rate", type=int, default=1_000, help="events a second")
    running.add_argument("--seconds", type=int, default=10, help="duration of the events, and of the silence")
    running.add_argument("--count", type=int, default=400_000, help="number of buildings in a backlog")
    running.add_argument("--rounds", type=int, default=3, help="runs of each program")

    for it in [lone, running]:
        it.add_argument("--paced", action="store_true", help="also try consumers that fetch at once, and then pause")

    follow = command("follow", "the delay of an edit behind publish --follow, beside Debezium, and the costs of the follower")
    tasks = table_follower.TASKS
    follow.add_argument("--tasks", nargs="*", choices=tasks, default=tasks, help="what follows the edits of the small zone")
    follow.add_argument("--rows", type=int, nargs="+", default=[100_000, 1_000_000], help="sizes of the table")
    follow.add_argument("--edits", type=int, default=15, help="edits of the small zone, for each delay")
    follow.add_argument("--large-edits", type=int, default=3, help="edits of the zone of 30 MB")
    follow.add_argument("--pause", type=float, default=1.5, help="longest pause before an edit, in seconds; a multiple of 0.5")
    follow.add_argument("--idle", type=float, default=10, help="seconds without a commit")
    follow.add_argument("--bulk-rows", type=int, default=100_000, help="rows of the bulk update, at most those of the table")

    tables = command("tables", "one follower and one consumer for a database of many tables")
    tables.add_argument("--tables", type=int, default=50, help="number of tables, from 2")
    tables.add_argument("--rows", type=int, default=4_000, help="rows of each table")
    tables.add_argument("--rounds", type=int, default=1, help="runs, each with new databases and topics")
    tables.add_argument("--edits", type=int, default=15, help="edits for the delay, each in a random table")
    tables.add_argument("--idle", type=float, default=30, help="seconds without a commit")

    backlog = command("backlog", "the rate of a router that has been paused")
    backlog.add_argument("--count", type=int, default=500_000, help="number of positions that wait")
    backlog.add_argument("--rounds", type=int, default=3, help="backlogs of each router")

    restart = command("restart", "the restart of a router with a large state")
    restart.add_argument("--features", type=int, default=1_000_000, help="number of features in the state")
    restart.add_argument("--areas", type=int, default=4, help="number of regions")
    restart.add_argument("--rounds", type=int, default=3, help="restarts of each program")

    stops = command("failover", "the pauses of the regions when one of two routers stops")
    stops.add_argument("--signals", nargs="+", choices=["TERM", "KILL"], default=["TERM", "TERM", "KILL"], help="one a round")
    stops.add_argument("--member", choices=["handler", "postgis"], help="kill such a member in each round, instead of a router")
    stops.add_argument("--resting", type=int, default=0, help="number of further features in the state")
    stops.add_argument("--longest-tail", action="store_true", help="let each takeover come just before a snapshot is due")

    for it, vehicles in [(router, 10_000), (backlog, 10_000), (stops, 2_000)]:
        it.add_argument("--vehicles", type=int, default=vehicles, help="each sends one position a second")
        it.add_argument("--areas", type=int, default=200, help="number of regions")
    return parser.parse_args()


def measure_failover(fleet: Fleet, args: argparse.Namespace, figures: Figures) -> None:
    if args.resting:
        fleet.add_resting(args.resting)
    if args.member:
        failover.measure_members(fleet, args.member, len(args.signals), figures)
    else:
        failover.measure(fleet, [signal.Signals[f"SIG{it}"] for it in args.signals], args.longest_tail, figures)


def main() -> None:
    args = arguments()
    # The jobs have their own process groups, so only an orderly exit stops them.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    program = args.program.resolve(strict=True)
    variants = [Variant("program", program, args.prefix)]
    if args.command == "router":
        variants += [Variant(it, program, args.prefix, (f"-Xcompression.codec={it}",)) for it in args.codecs]
    if args.command in ["lone", "broker"] and args.paced:
        variants.append(Variant("paced", program, args.prefix, broker_load.PACING))
    if args.baseline:
        variants.append(Variant(BASELINE, args.baseline.resolve(strict=True), args.prefix))

    figures = Figures()
    if args.command == "events":
        small_events.measure(variants, args.count, args.rounds, args.readers, figures)
    elif args.command == "workloads":
        plan = workloads.Plan(set(args.tasks), args.rows, args.rate, args.countries, args.megabytes)
        workloads.measure(variants, plan, args.rounds, figures)
    elif args.command == "regions":
        regions.measure(variants, args.countries, args.bodies, args.rounds, figures)
    elif args.command == "lone":
        lone_events.measure(variants, args.count, figures)
    elif args.command == "first":
        first_copy.measure(variants, args.rows, args.inputs, args.rounds, figures)
    elif args.command == "broker":
        for number in range(args.rounds):
            for variant in reversed(variants) if number % 2 else variants:
                broker_load.measure_regions(variant, args.regions, args.rate, args.seconds, figures)
        broker_load.measure_backlog(variants, args.count, args.rounds, figures)
    elif args.command == "follow":
        steps = table_follower.Plan(
            set(args.tasks), args.rows, args.edits, args.large_edits, args.pause, args.idle, args.bulk_rows
        )
        for variant in variants:
            table_follower.measure(variant, steps, figures)
    elif args.command == "tables":
        for variant in variants:
            many_tables.measure(variant, many_tables.Plan(args.tables, args.rows, args.rounds, args.edits, args.idle), figures)
    elif args.command == "backlog":
        router_backlog.measure_rate(variants, args.vehicles, args.areas, args.count, args.rounds, figures)
    elif args.command == "restart":
        router_backlog.measure_restart(variants, args.features, args.areas, args.rounds, figures)
    elif args.command == "http":
        for variant in variants:
            http_sink.measure(variant, args.count, args.rounds, args.calls, http_sink.EQUAL, figures)
            http_sink.measure(variant, args.count // 4, args.rounds, args.calls, http_sink.UNEQUAL, figures)
    elif args.command == "listen":
        load = http_listener.Load(args.count, args.connections, args.countries, args.large_connections)
        http_listener.measure(variants, load, args.rounds, figures)
    else:
        for variant in variants:
            with new_site(variant) as site:
                fleet = Fleet(site, args.vehicles, args.areas)
                if args.command == "router":
                    live_router.measure(fleet, args.rounds, args.seconds, args.restart and not variant.consumer_options, figures)
                else:
                    measure_failover(fleet, args, figures)
    figures.print()


if __name__ == "__main__":
    main()
