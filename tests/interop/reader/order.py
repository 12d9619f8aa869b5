"""The rule that decides which change of a feature is current."""

from dataclasses import dataclass, field

from .envelope import Event

# The last change, and the 128 before it.
REMEMBERED_EVENTS = 129


@dataclass(slots=True)
class History:
    """What a reader remembers of the winning changes of one feature."""

    event_ids: list[str] = field(default_factory=list)
    highest_version: int | None = None
    last_has_version: bool = False

    def is_repeat(self, event: Event) -> bool:
        return event.event_id in self.event_ids

    def is_stale(self, event: Event) -> bool:
        if event.version is None or self.highest_version is None:
            return False
        return event.version < self.highest_version or (event.version == self.highest_version and self.last_has_version)

    def add(self, winner: Event) -> None:
        self.event_ids.append(winner.event_id)
        del self.event_ids[:-REMEMBERED_EVENTS]
        self.last_has_version = winner.version is not None
        if self.last_has_version:
            self.highest_version = winner.version
