"""Turns the records of a topic into the upserts and removals of one area."""

from collections import defaultdict
from dataclasses import dataclass

from .area import Area
from .body import fetch
from .envelope import WGS_84, Event, Members, decode, parse_object, tombstone
from .order import History

REDRIVEN_FROM = "geoclaim.redriven_from"


@dataclass(frozen=True)
class Record:
    """A record of Kafka. `timestamp` is its Unix time in seconds."""

    partition: int
    offset: int
    timestamp: float
    key: bytes | None
    value: bytes | None
    is_redriven: bool


class Region:
    """Takes all records of a topic in their order. Keeps the history of each feature of the topic in memory."""

    def __init__(self, store: str, area: Area) -> None:
        self.store = store
        self.area = area
        self.histories: defaultdict[str, History] = defaultdict(History)
        self.held: set[str] = set()
        # The event id of each feature whose last change could not be applied.
        self.failed: dict[str, str] = {}
        self.invalid_records = 0

    def take(self, record: Record) -> Members:
        """Returns the outcome of a record, with the members that consumer.py describes."""
        try:
            event = tombstone(record.key, record.partition, record.offset) if record.value is None else decode(record.value)
        except ValueError as error:
            self.invalid_records += 1
            return {"outcome": "invalid", "error": f"cannot decode record {record.partition}/{record.offset}: {error}"}
        return {"feature_id": event.feature_id, "event_id": event.event_id} | self.judge(event, record)

    def judge(self, event: Event, record: Record) -> Members:
        history = self.histories[event.feature_id]
        is_retry = self.failed.get(event.feature_id) == event.event_id
        if not is_retry:
            if record.is_redriven or history.is_repeat(event):
                return {"outcome": "duplicate"}
            if history.is_stale(event):
                return {"outcome": "stale"}
            history.add(event)
        self.failed.pop(event.feature_id, None)
        try:
            return self.apply(event, record)
        except ValueError as error:
            self.failed[event.feature_id] = event.event_id
            return {"outcome": "failed", "error": str(error)}

    def apply(self, event: Event, record: Record) -> Members:
        if event.deleted or not self.area.may_meet(event):
            return self.remove(event)
        claim = event.claim
        geojson = parse_object(fetch(self.store, claim, record.timestamp)) if claim else event.geojson or {}
        if event.crs == WGS_84 and not self.area.meets(geojson):
            return self.remove(event)
        self.held.add(event.feature_id)
        origin = {"outcome": "fetched", "sha256": claim.sha256} if claim else {"outcome": "inline"}
        return origin | {"crs": event.crs, "geojson": geojson}

    def remove(self, event: Event) -> Members:
        if event.feature_id not in self.held:
            return {"outcome": "discarded"}
        self.held.remove(event.feature_id)
        return {"outcome": "deleted" if event.deleted else "left"}
