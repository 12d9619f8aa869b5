"""What the regions notice when a second router joins, and when the older of the two stops.

A region's pause is the time between two of its events. One router can fill it while the vehicles of the other wait, so the
delay of each position is measured too, from the time at which it was due.
"""

import signal
import threading
import time
from collections.abc import Callable

from figures import Figures
from fleet import Fleet, Regions
from jobs import Job, wait_until

# An episode ends when no vehicle is further behind than so many seconds.
CAUGHT_UP = 3
CALM_SECONDS = 5


class Traffic:
    """Sends positions in the background, and times their arrival to about 0.1 s."""

    def __init__(self, fleet: Fleet) -> None:
        self.fleet = fleet
        self.regions = Regions(fleet)
        self.publisher = fleet.site.start("publish", "-")
        self.start = time.monotonic()
        self.last_arrivals = [0.0] * fleet.areas
        self.stopping = threading.Event()
        self.driver = threading.Thread(target=self.drive, daemon=True)
        self.driver.start()

    def now(self) -> float:
        return time.monotonic() - self.start

    def drive(self) -> None:
        while not self.stopping.is_set():
            self.fleet.drive(self.publisher, self.start + self.fleet.sent // self.fleet.vehicles)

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
        self.stopping.set()
        self.driver.join()
        self.publisher.end()
        self.regions.check_rest()


def measure(fleet: Fleet, signals: list[signal.Signals], figures: Figures) -> None:
    site = fleet.site
    older = site.start(*fleet.router, measured="router-0")
    wait_until("the start of the router", fleet.is_routed, older)
    traffic = Traffic(fleet)
    traffic.watch([older])

    def watch(episode: str, routers: list[Job], seconds: float = 0) -> None:
        pause, delay = traffic.watch(routers, seconds)
        figures.add(f"{episode}: longest pause of a region, s", site.variant.name, pause)
        figures.add(f"{episode}: longest delay of a position, s", site.variant.name, delay)

    for number, stop in enumerate(signals, 1):
        newer = site.start(*fleet.router, measured=f"router-{number}")
        watch("a router joins", [older, newer])
        watch("two routers run", [older, newer], CALM_SECONDS)
        older.send(stop)
        watch(stop.name, [newer])
        if stop == signal.SIGTERM:
            older.end()
        older = newer
    traffic.end()
    older.send(signal.SIGTERM)
    older.end()
