"""What the regions notice when a second router joins, and when the older of the two stops.

A region's pause is the time between two of its events. One router can fill it while the vehicles of the other wait, so the
delay of each position is measured too, from the time at which it was due.

A killed member of a handler or a PostGIS copy is timed until its group has committed what was sent a second after the kill.
"""

import math
import os
import signal
import threading
import time
from collections.abc import Callable

from figures import Figures
from fleet import Fleet, Regions
from jobs import Job, wait_until
from servers import snapshots

# An episode ends when no vehicle is further behind than so many seconds.
CAUGHT_UP = 3
CALM_SECONDS = 5
# A feed looks so often, and then writes a snapshot if the tail has so many records, and as many as the state.
LOOK_SECONDS = 30
LEAST_TAIL = 50_000
# Seconds from the start of an episode to the moment at which the successor reads the tail, with a margin.
LEAD_SECONDS = {None: 8, signal.SIGTERM: 5, signal.SIGKILL: 15}


class Traffic:
    """Sends positions in the background."""

    def __init__(self, fleet: Fleet) -> None:
        self.fleet = fleet
        self.publisher = fleet.site.start("publish", "-")
        self.start = time.monotonic()
        self.stopping = threading.Event()
        self.driver = threading.Thread(target=self.drive, daemon=True)
        self.driver.start()

    def now(self) -> float:
        return time.monotonic() - self.start

    def drive(self) -> None:
        while not self.stopping.is_set():
            self.fleet.drive(self.publisher, self.start + self.fleet.sent // self.fleet.vehicles)

    def end(self) -> None:
        self.stopping.set()
        self.driver.join()
        self.publisher.end()


class RoutedTraffic(Traffic):
    """Also times the arrival of the positions in the regions, to about 0.1 s."""

    def __init__(self, fleet: Fleet) -> None:
        self.regions = Regions(fleet)
        self.last_arrivals = [0.0] * fleet.areas
        super().__init__(fleet)

    def wait_for_longest_tail(self, routers: list[Job], lead: float) -> None:
        """Returns some seconds before the feed writes the snapshot after its next one."""
        fleet = self.fleet
        before = snapshots(fleet.site.store, fleet.site.topic)
        while snapshots(fleet.site.store, fleet.site.topic) == before:
            self.watch(routers)
        tail = max(LEAST_TAIL, fleet.vehicles + fleet.resting)
        self.watch(routers, LOOK_SECONDS * math.ceil(tail / fleet.vehicles / LOOK_SECONDS) - lead - CAUGHT_UP)

    def watch(self, routers: list[Job], seconds: float = 0) -> tuple[float, float]:
        """Returns the longest pause and delay until just these routers work, and have caught up."""
        pause = delay = 0.0

        def read_until(subject: str, condition: Callable[[], bool]) -> None:
            def read() -> bool:
                nonlocal pause, delay
                for vehicle, second in self.regions.arrivals():
                    now = self.now()
                    area = vehicle % self.fleet.areas
                    pause = max(pause, now - self.last_arrivals[area])
                    delay = max(delay, now - second - vehicle / self.fleet.vehicles)
                    self.last_arrivals[area] = now
                return condition()

            wait_until(subject, read, self.publisher, *routers)

        read_until("the rebalance", lambda: self.fleet.has_routers(len(routers)))
        # Each vehicle must deliver a position that was sent after the rebalance.
        least = self.now() + 1 + seconds
        read_until("the routers to catch up", lambda: min(self.regions.counts) > max(least, self.now() - CAUGHT_UP))
        return pause, delay

    def end(self) -> None:
        super().end()
        self.regions.check_rest()


def measure(fleet: Fleet, signals: list[signal.Signals], has_longest_tail: bool, figures: Figures) -> None:
    site = fleet.site
    older = site.start(*fleet.router, measured="router-0")
    wait_until("the start of the router", fleet.is_routed, older)
    traffic = RoutedTraffic(fleet)
    traffic.watch([older])

    def watch(episode: str, routers: list[Job], seconds: float = 0) -> None:
        pause, delay = traffic.watch(routers, seconds)
        figures.add(f"{episode}: longest pause of a region, s", site.variant.name, pause)
        figures.add(f"{episode}: longest delay of a position, s", site.variant.name, delay)

    for number, stop in enumerate(signals, 1):
        if has_longest_tail:
            traffic.wait_for_longest_tail([older], LEAD_SECONDS[None])
        newer = site.start(*fleet.router, measured=f"router-{number}")
        watch("a router joins", [older, newer])
        watch("two routers run", [older, newer], CALM_SECONDS)
        if has_longest_tail:
            traffic.wait_for_longest_tail([older, newer], LEAD_SECONDS[stop])
        older.send(stop)
        watch(stop.name, [newer])
        if stop == signal.SIGTERM:
            older.end()
        older = newer
    traffic.end()
    older.send(signal.SIGTERM)
    older.end()


def measure_members(fleet: Fleet, sink: str, rounds: int, figures: Figures) -> None:
    """Kills the older of two members with one of the areas, whose sink is `handler` or `postgis`."""
    site = fleet.site
    options = ["--sink=stdout:"] if sink == "handler" else [f"--sink={os.environ['POSTGIS']}", f"--layer=t{site.topic[-8:]}"]
    member = ["consume", "--aoi=0,0,1,1", f"--group={fleet.group}", *options]
    older = site.start(*member)
    traffic = Traffic(fleet)

    def wait_for_group(*members: Job) -> None:
        sent = fleet.ends()
        wait_until("the group to catch up", lambda: fleet.has_routers(len(members)) and fleet.has_committed(sent), *members)

    for _ in range(rounds):
        newer = site.start(*member)
        wait_for_group(older, newer)
        time.sleep(CALM_SECONDS)
        wait_for_group(older, newer)
        older.send(signal.SIGKILL)
        killed = time.monotonic()
        time.sleep(1)
        wait_for_group(newer)
        figures.add(f"SIGKILL of a {sink} member: until the next commit, s", site.variant.name, time.monotonic() - killed)
        older = newer
    traffic.end()
    older.send(signal.SIGTERM)
    older.end()
