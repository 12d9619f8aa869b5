"""Steady events, each of which must arrive once."""

import contextlib
import threading

from confluent_kafka import KafkaException

from program import wait_until
from regional import upsert

FEATURES = 24


class Traffic:
    """Sends some changes of each feature a second within its `with` block. The features stay in the area `west`."""

    def __init__(self, world):
        self.world = world
        self.rounds = 0
        self.is_over = threading.Event()
        # Nothing is sent while a test holds it.
        self.pause = threading.Lock()
        self.thread = threading.Thread(target=self.send)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.is_over.set()
        self.thread.join()

    def send(self):
        point = self.world.areas["west"].centroid
        while not self.is_over.wait(0.2):
            with self.pause:
                self.world.send(*(upsert(f"f{number}", f"{number}-{self.rounds}", point) for number in range(FEATURES)))
                self.rounds += 1

    def wait_for_routers(self, *routers):
        """Waits until each partition has routed an event that is sent after this call."""

        def positions():
            assert not any(router.has_ended() for router in routers), [router.output(1) for router in routers]
            # A broker that has just started is neither a leader nor a coordinator.
            with contextlib.suppress(KafkaException):
                return self.world.positions_from(client)
            return None

        def has_passed():
            now = positions()
            return now and all(at > end for (_, at, _), (_, _, end) in zip(now, before, strict=True))

        with self.world.client() as client:
            before = wait_until(positions, 0.2)
            wait_until(has_passed, 0.2)

    def check_region(self):
        """A resync would leave events out, or give them other ids."""
        arrived = {}
        for envelope in self.world.envelopes("west"):
            arrived.setdefault(envelope["feature_id"], []).append(envelope["event_id"])
        assert arrived == {f"f{number}": [f"{number}-{turn}" for turn in range(self.rounds)] for number in range(FEATURES)}
