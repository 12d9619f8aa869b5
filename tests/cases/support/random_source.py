"""Random events for a topic, and the table that results from them."""

import itertools
from dataclasses import dataclass, field

import shapely
from confluent_kafka import TopicPartition

from regional import deletion, feature, upsert

FEATURES = 60


@dataclass
class SourceFeature:
    """The ordering rule of the manual, for fewer than 128 changes."""

    events: list = field(default_factory=list)
    highest: int = 0
    has_version: bool = False
    shape: object = None

    def apply(self, envelope, shape):
        version = envelope.get("version")
        loses = version is not None and (version < self.highest or (version == self.highest and self.has_version))
        if not loses and envelope["event_id"] not in self.events:
            self.events.append(envelope["event_id"])
            self.highest = version or self.highest
            self.has_version = version is not None
            self.shape = shape


class RandomSource:
    def __init__(self, world, random):
        self.world, self.random = world, random
        self.features = {f"f{it}": SourceFeature() for it in range(FEATURES)}
        self.sent = []
        self.numbers = itertools.count()

    def event(self):
        """Returns an envelope and its shape. It can be late, or repeat an earlier one."""
        random = self.random
        if self.sent and random.random() < 0.15:
            return random.choice(self.sent)
        return self.event_of(random.randrange(FEATURES), [-2, -1, 0, 0, 1, 1, 1, 3])

    def event_of(self, number, version_steps):
        random = self.random
        name, event, members = f"f{number}", f"e{next(self.numbers)}", {}
        is_deletion = random.random() < 0.2
        # A third of the features never has a version.
        if number % 3 and not (is_deletion and random.random() < 0.5):
            members["version"] = max(1, self.features[name].highest + random.choice(version_steps))
        if is_deletion:
            return deletion(name, event, **members), None
        x, y, size = random.uniform(-2, 12), random.uniform(-1, 11), random.uniform(0.1, 3)
        shape = random.choice([shapely.Point(x, y), shapely.Polygon([(x, y), (x + size, y), (x, y + size)])])
        envelope = upsert(name, event, shape, **members)
        return self.world.stored(envelope) if random.random() < 0.3 else envelope, shape

    def send(self, events):
        before = len(self.sent)
        for envelope, shape in events:
            self.features[envelope["feature_id"]].apply(envelope, shape)
            self.sent.append((envelope, shape))
        self.world.send(*(it for it, _ in self.sent[before:]))

    def change(self, count=60):
        self.send(self.event() for _ in range(count))

    def change_each_once(self):
        self.send(self.event_of(it, [1]) for it in range(FEATURES))

    def within(self, area):
        return {name: it.events[-1] for name, it in self.features.items() if it.shape and it.shape.intersects(area)}

    def winners(self):
        return {event for it in self.features.values() for event in it.events}

    def recreate(self):
        """Leaves an incomplete state. The new log can be shorter or longer than the old one."""
        self.world.recreate_topic(self.world.name)
        self.world.renew_producer()
        self.go_on_after_loss(self.random.choice([3, 60, 600]))

    def expire(self):
        """Leaves an incomplete state, as a retention does that deletes all records."""
        world = self.world
        self.change(15)
        ends = [TopicPartition(world.name, it, -1) for it in range(world.partitions(world.name))]
        world.delete_records(ends)
        self.go_on_after_loss(self.random.choice([0, 15]))

    def go_on_after_loss(self, count):
        # The state no longer knows the lost events, so none of them comes again, and none is late.
        self.sent.clear()
        self.send(self.event_of(self.random.randrange(FEATURES), [1]) for _ in range(count))

    def publish_whole_table(self):
        """Completes the state. A third of the features has gone meanwhile, without an event."""
        for gone in self.random.sample(list(self.features.values()), FEATURES // 3):
            gone.shape = None
        table = [feature(name, it.shape, event=it.events[-1]) for name, it in self.features.items() if it.shape]
        self.world.publish(table, "--delete-missing", "--max-delete=100%")
        self.sent.clear()

    def renew_versions(self):
        """Changes each feature with a higher version than it has had, because a repaired state can have lost that."""
        for number, (name, it) in enumerate(self.features.items()):
            members = {"version": it.highest + 1} if number % 3 else {}
            event = f"e{next(self.numbers)}"
            self.send([(upsert(name, event, it.shape, **members) if it.shape else deletion(name, event, **members), it.shape)])
