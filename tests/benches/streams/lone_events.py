"""The delay of a small event on a quiet stream: direct, and behind a router."""

import contextlib
import signal
import time
from random import Random

from figures import Figures, expect
from fleet import Fleet
from jobs import Job, Site, Variant, new_site, wait_until

# The events come at random moments, so that they meet each phase of a timer.
PAUSE_SECONDS = (0.15, 0.3)
# These end the start of the jobs, and are not counted.
WARMING_EVENTS = 10


class Route:
    """Running jobs from `publish -` to a handler with `stdout:`."""

    def __init__(self, site: Site, has_router: bool) -> None:
        self.fleet = Fleet(site, vehicles=1, areas=1)
        self.jobs: list[Job] = []
        self.figure = f"delay of a lone event, {'behind a router' if has_router else 'direct'}, ms"
        topic = site.topic
        if has_router:
            self.jobs.append(site.start(*self.fleet.router, measured="lone-router"))
            wait_until("the start of the router", self.fleet.is_routed, *self.jobs)
            [topic] = self.fleet.topics

        options = [f"--topic={topic}", f"--group={site.topic}-handler", *site.variant.consumer_options]
        handler = site.start("consume", "--aoi=0,0,1,1", "--sink=stdout:", *options)
        self.output = site.cleanup.enter_context((handler.files / "output").open("rb"))
        self.publisher = site.start("publish", "-", measured="lone-publish")
        self.jobs += [handler, self.publisher]

    def delay(self) -> float:
        """Sends the next position, and returns the seconds until the handler has printed it."""
        line = self.fleet.next_position()
        pieces = []

        def has_line() -> bool:
            pieces.append(self.output.readline())
            return pieces[-1].endswith(b"\n")

        start = time.monotonic()
        self.publisher.write(line)
        wait_until("a position from the handler", has_line, *self.jobs, pause=0.0005)
        delay = time.monotonic() - start
        expect("the line of the handler", b"".join(pieces), line)
        return delay

    def end(self) -> None:
        for job in reversed(self.jobs):
            if job is not self.publisher:
                job.send(signal.SIGTERM)
            job.end()


def measure(variants: list[Variant], count: int, figures: Figures) -> None:
    """The variants take turns with each event."""
    random = Random(1)
    for has_router in [False, True]:
        with contextlib.ExitStack() as sites:
            routes = {it.name: Route(sites.enter_context(new_site(it)), has_router) for it in variants}
            for number in range(WARMING_EVENTS + count):
                for name, route in routes.items():
                    time.sleep(random.uniform(*PAUSE_SECONDS))
                    delay = route.delay()
                    if number >= WARMING_EVENTS:
                        figures.add(route.figure, name, 1e3 * delay)
            for route in routes.values():
                route.end()
