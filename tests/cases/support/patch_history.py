"""Random histories of edits with patches, in which everything happens that could spoil one."""

from collections import Counter
from random import Random

import shapely

from coasts import DAMAGE_TO_BASES, DAMAGE_TO_PATCHES, WORLD, Coasts, coast, edited, text_of
from regional import SHORT_SESSION, RoutedTopic

# The western edge of each feature, and the areas of a router.
PLACES = {"a": 0, "b": 5, "c": 20}
AREAS = {"west": shapely.box(-1, -1, 10, 5), "east": shapely.box(19, -1, 25, 5)}


class PatchHistory:
    """Two copies follow a local topic. Each has its own cache, or they share one."""

    def __init__(self, program, seed):
        self.program, self.seed, self.random = program, seed, Random(seed)
        self.coasts = self.open_topic()
        self.coasts.random = self.random
        self.caches = dict(zip(AREAS, self.random.choice([["one", "two"], ["one", "two"], ["one", "one"]]), strict=True))
        self.counts = Counter()

    def open_topic(self):
        return Coasts(self.program)

    def options_of(self, copy):
        return []

    def area_of(self, copy):
        return WORLD

    def names_in(self, copy):
        return PLACES

    def deliver(self):
        """Brings the events to the topics that the copies read."""

    def publisher(self):
        """Returns the options of one of several publishers, which store a body in different forms."""
        encoding = self.random.choice(["identity", "zstd", "zstd:9"])
        return [f"--encode={encoding}", f"--envelope={self.random.choice(['geoclaim', 'cloudevents'])}"]

    def consumer(self, copy):
        options = self.random.choice([[], [], ["--order=feature"], ["--memory-budget=256KiB"], ["--cache-size=100KiB"]])
        own = {"sink": f"{copy}.gpkg", "cache": self.caches[copy], "area": self.area_of(copy)}
        return self.coasts.consuming(*options, *self.options_of(copy), **own)

    def catch_up(self, copy):
        self.deliver()
        report = self.program.run(*self.consumer(copy)).reports[-1]
        assert report["dead_lettered"] == 0
        self.counts.update(report["patches"])
        self.coasts.assert_copied(f"{copy}.gpkg", self.names_in(copy))

    def edit(self, name):
        return self.coasts.edit(name, *self.publisher())

    def damage_patch(self, name, kind):
        base = self.edit(name)
        DAMAGE_TO_PATCHES[kind](self.coasts.patch_of(self.coasts.features[name], base), text_of(base))

    def damage_base(self, name, kind):
        self.catch_up("west")
        file = self.coasts.cached(self.edit(name), self.caches["west"])
        # A small cache can have deleted it.
        if file.exists():
            DAMAGE_TO_BASES[kind](file)

    def evict(self, name):
        self.edit(name)
        self.coasts.empty_cache(self.random.choice(list(self.caches.values())))

    def undo(self, name):
        self.coasts.publish([self.edit(name)], *self.publisher())

    def race(self, name):
        """Two publishers edit the same base. Then the source decides for one of the edits."""
        versions = [edited(self.coasts.features[name], self.random) for _ in range(2)]
        first, second = (self.coasts.publishing([it], *self.publisher()) for it in versions)
        with self.program.start(*first) as run:
            self.program.run(*second)
            run.end()
        self.coasts.publish([self.random.choice(versions)], *self.publisher())

    def kill_publisher(self, name):
        base = self.coasts.features[name]
        version = edited(base, self.random)
        with self.program.start(*self.coasts.publishing([version], *self.publisher())) as run:
            run.kill_when(self.coasts.patch_of(version, base).exists)
        self.coasts.publish([self.random.choice([version, edited(version, self.random)])], *self.publisher())

    def kill_consumer(self, name):
        bases = [self.edit(name) for _ in range(3)]
        self.deliver()
        copy = self.random.choice([it for it in AREAS if name in self.names_in(it)])
        with self.program.start(*self.consumer(copy)) as run:
            run.kill_when(self.coasts.cached(self.random.choice(bases[1:]), self.caches[copy]).exists)

    def steps(self):
        damage = [(self.damage_patch, it) for it in ["missing", "cut", "of_another_body", "oversized"]]
        damage += [(self.damage_patch, self.random.choice(list(DAMAGE_TO_PATCHES)))]
        damage += [(self.damage_base, self.random.choice(list(DAMAGE_TO_BASES)))]
        others = [self.edit, self.edit, self.evict, self.undo, self.race, self.kill_publisher, self.kill_consumer]
        return damage + [(it,) for it in others]

    def play(self):
        self.coasts.publish([coast(name, self.random.randrange(800, 2_000), west) for name, west in PLACES.items()])
        for copy in AREAS:
            self.catch_up(copy)
        steps = self.steps()
        self.random.shuffle(steps)
        for step, *kind in steps:
            name = self.random.choice(list(PLACES))
            print(f"seed {self.seed}: {step.__name__}", name, *kind)
            step(name, *kind)
            if self.random.random() < 0.3:
                self.catch_up(self.random.choice(list(AREAS)))
        for copy in AREAS:
            self.catch_up(copy)
        print(self.counts)
        assert self.counts["applied"] > 0 and self.counts["failed"] + self.counts["without_base"] > 0


class RoutedPatchHistory(PatchHistory):
    """The copies follow the regional topics of a router on Kafka."""

    def open_topic(self):
        self.topic = RoutedTopic(self.program, AREAS).create()
        return Coasts(self.program, place=[], store="store")

    def options_of(self, copy):
        # A static member takes the place of a killed one at once.
        member = [f"-Xgroup.instance.id={copy}", *SHORT_SESSION]
        return [f"--topic={self.topic.topic_of(copy)}", f"--group={self.topic.name}-{copy}", *member]

    def area_of(self, copy):
        return f"--aoi={self.topic.file_of({copy: AREAS[copy]})}"

    def names_in(self, copy):
        return [name for name, west in PLACES.items() if AREAS[copy].contains(shapely.Point(west, 0))]

    def deliver(self):
        self.topic.route()
