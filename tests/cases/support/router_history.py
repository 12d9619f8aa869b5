"""A random history of a routed topic. After each step, the regional copies must equal the source within their areas."""

import contextlib
import signal
import time
from random import Random

import shapely
from confluent_kafka import TopicPartition

from counting_proxy import CountingProxy
from late_edit import LateEdit
from program import wait_until
from random_source import RandomSource
from regional import RARE_FETCHES, SHORT_SESSION, RoutedTopic, static, upsert
from regional_handlers import RegionalHandlers
from seeds import chosen_steps

# Two share a slanted border, and the third overlaps both.
AREAS = {
    "west": shapely.Polygon([(0, 0), (6, 0), (4, 10), (0, 10)]),
    "east": shapely.Polygon([(6, 0), (10, 0), (10, 10), (4, 10)]),
    "middle": shapely.Polygon([(2, 2), (9, 3), (5, 9)]),
}
# Key of the request of Kafka that commits a transaction.
END_TRANSACTION = 26


def resyncs(router):
    return router.output(1).count("compared topic")


class CommitLimit(CountingProxy):
    """Passes some commits of transactions, and goes down at the next."""

    def __init__(self, broker, commits):
        super().__init__(broker)
        self.commits = commits

    def passed(self, frame, is_request):
        if is_request and int.from_bytes(frame[4:6]) == END_TRANSACTION:
            self.commits -= 1
            self.is_down = self.commits < 0
        return frame


class RouterHistory:
    def __init__(self, program, seed):
        self.random = Random(seed)
        self.world = RoutedTopic(program, AREAS).create()
        self.source = RandomSource(self.world, self.random)
        # The shape and the last features of each removed area.
        self.removed = {}
        self.handlers = RegionalHandlers(self.world, "east")

    def play(self, is_fixed=False):
        """Plays steps in a random order. A fixed seed has all faults, and one other step."""
        faults = [self.kill_routers, self.add_area, self.move_border_and_back, self.remove_area, self.trim_source]
        faults += [self.freeze_routers, self.kill_during_takeover]
        acts = [self.reset_offsets, self.add_source_partition, self.add_regional_partition, self.lose_topic, self.deploy]
        facts = [self.add_partition_for_static_routers, self.recreate_source, self.repair_state, self.edit_during_start]
        first, others = (faults, acts + facts) if is_fixed else (facts, faults + acts)
        steps = chosen_steps(self.random, first, others, len(faults) + 1)
        self.change(150)
        self.route()
        for step in steps:
            print(f"{time.strftime('%X')} {step.__name__}")
            step()
        self.sweep_and_copy_anew()

    def change(self, count=60):
        self.source.change(count)

    def within(self, area):
        return self.source.within(area)

    def compare(self):
        for name, copy in self.world.copies().items():
            assert copy == self.within(self.world.areas[name]), name

    def has_right_copies(self):
        return self.world.copies() == {name: self.within(area) for name, area in self.world.areas.items()}

    def route(self):
        self.world.route()
        self.compare()

    @contextlib.contextmanager
    def start_router(self, member, *options, areas=None):
        """Prints the log of the router if the history fails meanwhile."""
        with self.world.program.start(*self.world.router(member, areas), *SHORT_SESSION, *RARE_FETCHES, *options) as router:
            try:
                yield router
            except Exception:
                print(f"\n{' '.join(router.args)}: status {router.process.poll()}\n{router.output(1)}")
                raise

    def stop(self, routers):
        for router in routers:
            router.process.terminate()
        for router in routers:
            router.end()

    @contextlib.contextmanager
    def running_routers(self, count=2, is_static=False):
        """Yields them, and a function that starts one again. At the end, all must work and stop without an error."""
        with contextlib.ExitStack() as stack:

            def start(member):
                return stack.enter_context(self.start_router(member, *static(member) if is_static else []))

            routers = [start(it) for it in range(count)]
            yield routers, start
            self.change()
            self.world.wait_for(*routers)
            self.compare()
            self.stop(routers)

    def kill_routers(self):
        with self.running_routers() as (routers, start):
            for member in self.random.sample([0, 1], 2):
                self.change()
                self.world.wait_for(*routers)
                self.change(200)
                # The kill comes before, in or after the transaction of these changes.
                time.sleep(self.random.uniform(0, 0.06))
                routers[member].process.kill()
                routers[member].end(-9)
                self.change()
                routers[member] = start(member)

    def wait_for_members(self, count, routers):
        wait_until(lambda: any(it.has_ended() for it in routers) or self.world.working_members() == count, 0.2)
        assert not any(it.has_ended() for it in routers), [it.output(1) for it in routers]

    def freeze_routers(self):
        """Each router in turn stands still beyond its session timeout, and then continues: one idle, and one at work."""
        with self.running_routers() as (routers, _):
            for router, is_idle in zip(routers, self.random.sample([True, False], 2), strict=True):
                self.wait_for_members(2, routers)
                self.change()
                self.world.wait_for(*routers)
                if not is_idle:
                    self.change(200)
                    time.sleep(self.random.uniform(0, 0.06))
                router.process.send_signal(signal.SIGSTOP)
                self.change()
                self.wait_for_members(1, routers)
                self.change()
                # An open transaction would hold the successor up for a minute.
                if is_idle:
                    self.world.wait_for(*routers)
                router.process.send_signal(signal.SIGCONT)
            self.wait_for_members(2, routers)

    def kill_during_takeover(self):
        """A router dies in the resync for a moved border, before its first or its second commit. The border may move back."""
        world = self.world
        self.change(15)
        world.areas["west"] = shapely.box(2, -1, self.random.uniform(8, 11), 12)
        with (
            CommitLimit(world.brokers, self.random.randrange(2)) as proxy,
            self.start_router(0, proxy.option) as router,
        ):
            wait_until(lambda: proxy.is_down or router.has_ended())
            router.process.kill()
            router.end(-9)
        world.areas["west"] = self.random.choice([world.areas["west"], AREAS["west"]])
        self.change(15)
        self.route()

    @contextlib.contextmanager
    def deployment(self, loses_topic=False):
        """Yields as `running_routers` does, once both work. Two handlers read the east meanwhile."""
        are_static = self.random.random() < 0.4
        options = [[*RARE_FETCHES, *(static(it) if are_static else [])] for it in range(2)]
        with self.handlers.running((0, 1, 2) if loses_topic else 0, options), self.running_routers() as (routers, start):
            self.wait_for_members(2, routers)
            self.change()
            self.world.wait_for(*routers)
            yield routers, start
        assert self.handlers.table(may_be_incomplete=loses_topic) == self.within(self.world.areas["east"])

    def reset_offsets(self):
        """Each partition goes to its start, to its end, or between them."""
        world = self.world
        self.change()
        chosen = [self.random.choice([start, (start + end) // 2, end]) for start, _, end in world.positions()]
        world.wait_for_empty_group()
        with world.client() as client:
            client.commit(offsets=[TopicPartition(world.name, *it) for it in enumerate(chosen)], asynchronous=False)
        with self.deployment():
            pass

    def add_source_partition(self):
        """The writer goes on with the old partitions for some seconds, in which a snapshot may be written."""
        world = self.world
        with self.deployment():
            noticed = time.monotonic() + self.random.uniform(2, 8)
            world.add_partition(world.name)
            if self.random.random() < 0.5:
                world.program.run("snapshot")
            for _ in range(16):
                if time.monotonic() > noticed:
                    world.renew_producer()
                self.change(10)
                time.sleep(1)

    def add_regional_partition(self):
        with self.deployment():
            self.world.add_partition(self.world.topic_of("east"))
            for _ in range(10):
                self.change(10)
                time.sleep(1)

    def lose_topic(self):
        world = self.world
        with self.deployment(loses_topic=True) as (routers, _):
            self.random.choice([world.delete_topic, world.recreate_topic])(world.topic_of("east"))
            if self.random.random() < 0.7:
                self.change()
            world.wait_for_refill("east", *routers)

    def deploy(self):
        """One router restarts with another border, and the other one pauses. A restart of that one may roll back."""
        world = self.world
        old = world.areas["west"]
        with self.deployment() as (routers, start):

            def restart(member, area):
                routers[member].process.terminate()
                routers[member].end()
                self.change()
                world.areas["west"] = area
                routers[member] = start(member)
                world.wait_until_said(routers[1 - member], "so this one adopts them")
                self.wait_for_members(2, routers)
                world.wait_for_refill("west", *routers)

            restart(0, shapely.box(1, -1, self.random.uniform(7, 11), 12))
            routers[1].process.send_signal(signal.SIGSTOP)
            self.change()
            self.wait_for_members(1, routers)
            routers[1].process.send_signal(signal.SIGCONT)
            self.wait_for_members(2, routers)
            if self.random.random() < 0.5:
                restart(1, old)

    def add_partition_for_static_routers(self):
        """One or two routers run meanwhile, or return within their session."""
        world = self.world
        with self.running_routers(self.random.choice([1, 2]), is_static=True) as (routers, start):
            self.wait_for_members(len(routers), routers)
            self.change()
            world.wait_for(*routers)
            is_away = self.random.random() < 0.5
            if is_away:
                self.stop(routers)
            world.add_partition(world.name)
            world.renew_producer()
            if is_away:
                routers[:] = map(start, range(len(routers)))
            self.source.change_each_once()
            world.wait_for(*routers)

    def edit_during_start(self):
        """The file of a router gets another border while the router opens its job."""
        world = self.world
        file = world.program.folder / "edited.geojson"
        file.write_text(world.file_of(world.areas).read_text())
        world.areas["west"] = shapely.box(0, self.random.uniform(-1, 3), self.random.uniform(8, 11), 12)
        self.change(15)
        with (
            LateEdit(world.brokers, self.random.randrange(80), file, world.file_of(world.areas).read_text()) as edit,
            self.start_router(0, edit.option, areas=file) as router,
        ):
            world.wait_until_said(router, f"compared topic {world.topic_of('west')}")
            world.wait_for_refill("west", router)
            self.stop([router])
        self.compare()

    def recreate_source(self):
        self.lose_records(self.source.recreate)

    def repair_state(self):
        self.lose_records(self.source.expire)

    def lose_records(self, lose):
        """The routers run through the loss and its repair, or are away. No reader of a region may become incomplete."""
        with self.deployment() as (routers, start):
            first = {it: resyncs(it) for it in routers}
            is_away = self.random.random() < 0.4
            if is_away:
                self.stop(routers)
            lose()
            if is_away:
                self.world.route(code=(1, 2)).says("publish the whole table")
            else:
                time.sleep(self.random.choice([0, 4]))
            self.source.publish_whole_table()

            def has_resynced():
                for member, router in enumerate(routers):
                    # A router may end while its source is missing, but not one that was started after the repair.
                    if router.has_ended() and router in first:
                        if not is_away:
                            assert lose == self.source.recreate
                            router.end((1, 2)).says(self.world.name)
                        routers[member] = start(member)
                    assert not routers[member].has_ended()
                return any(resyncs(it) > first.get(it, 0) for it in routers)

            # A resync that has nothing to send says nothing. That is rare, and a look at the copies is expensive.
            overdue = time.monotonic() + 45
            wait_until(lambda: has_resynced() or (time.monotonic() > overdue and self.has_right_copies()), 0.2)
            self.world.wait_for(*routers)
            # The other router can notice the repair some seconds later.
            wait_until(self.has_right_copies, 3)
            self.source.renew_versions()

    def add_area(self):
        self.change()
        self.world.areas["north"] = shapely.box(-1, self.random.uniform(4, 7), 11, 12)
        self.route()

    def move_border_and_back(self):
        """With few changes between, most features return with the event and the version that the region has had."""
        for area in [shapely.box(self.random.uniform(7, 9), 0, 13, 10), AREAS["east"]]:
            self.change(15)
            self.world.areas["east"] = area
            self.route()

    def remove_area(self):
        area = self.world.areas.pop("middle")
        self.removed["middle"] = area, self.within(area)
        self.change()
        self.route()

    def trim_source(self):
        for _ in range(2):
            self.change()
            self.world.program.run("snapshot")
        self.world.sweep()
        assert any(at < start for start, at, _ in self.world.positions()), "the sweep has trimmed no unrouted record"
        self.change(15)
        self.route()

    def sweep_and_copy_anew(self):
        """Only the topic of the removed area still needs some bodies."""
        world = self.world
        for _ in range(2):
            self.change(150)
            world.route()
            world.program.run("snapshot")
        orphan = world.store / world.stored(upsert("orphan", "unsent", shapely.Point(1, 1)))["body_key"]
        wait_until(lambda: world.sweep() and not orphan.exists(), 5)
        world.program.run("audit", "--all")
        present = {name: (area, self.within(area)) for name, area in world.areas.items()}
        for name, (area, features) in (present | self.removed).items():
            # The copy of a removed area is incomplete, because it gets no further changes.
            code = int(name in self.removed)
            assert world.copy_of(name, copy=f"new-{name}", shape=area, code=code) == features, name
