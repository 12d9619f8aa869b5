"""Two members of an ordered group on a regional topic, whose lines go into one table."""

import contextlib

from handler_group import BEGIN_ANEW, HandlerGroup
from program import wait_until


class RegionalHandlers(HandlerGroup):
    def __init__(self, world, area):
        super().__init__(world, world.topic_of(area), area)

    def member(self, *options):
        # A member would look at a file twenty times a second.
        return self.consumer(self.world.areas[self.name].wkt, *options)

    @contextlib.contextmanager
    def running(self, codes=0, options=((), ())):
        """Both members have partitions when the block begins. After it, they must stop with one of these statuses."""
        with self.member(*options[0]) as first, self.member(*options[1]) as second:
            for member in [first, second]:
                self.world.wait_until_said(member, "waiting for events")
            wait_until(lambda: self.world.working_members(self.group) == 2, 0.2)
            yield
            for member in [first, second]:
                member.process.terminate()
            for member in [first, second]:
                member.end(codes)

    def table(self, may_be_incomplete=False):
        """Reads the topic to its end, and follows the printed remedy. Returns the property `event` of each feature."""
        with self.member("--until-end") as run:
            run.end((0, 1) if may_be_incomplete else 0)
        if run.code:
            run.says(BEGIN_ANEW)
            self.begin_anew()
            return self.table()
        return self.rows()
