"""A topic with its store, and the calls on it."""

from __future__ import annotations

import numbers
import os
from collections.abc import Generator, Iterable, Mapping
from typing import TypeVar

from . import _jobs, _native
from ._errors import ConfigurationError, IncompleteError, InputError
from ._features import Batch, Features
from ._inputs import Area, Data, FilePath, area_of, data_of, path_of
from ._reports import Consumed, Published, R, ReadReport, Verified

T = TypeVar("T")


def connect(
    *,
    local: FilePath | None = None,
    brokers: str | None = None,
    topic: str | None = None,
    store: FilePath | None = None,
    kafka_properties: Mapping[str, str] | None = None,
    progress: bool | None = None,
    spool: FilePath | None = None,
) -> Connection:
    """Names a topic and its store. This sends no request.

    Without `local`, `brokers` and `store`, the environment names them, as for the command: `GEOCLAIM_LOCAL`,
    `GEOCLAIM_BROKERS`, `GEOCLAIM_TOPIC` and `GEOCLAIM_STORE`. Credentials of the store always come from the environment.

    Args:
        local: Directory with the topic and the store, instead of Kafka.
        brokers: Addresses of Kafka or Redpanda: `HOST:PORT[,HOST:PORT]`.
        topic: Name of the topic. Default with `local`: `features`.
        store: URL of the store, such as `s3://bucket/prefix`. A store alone allows `read` and `export` of the last snapshot.
        kafka_properties: Properties of librdkafka, after those of `GEOCLAIM_KAFKA_CONFIG` and `GEOCLAIM_KAFKA_PROPERTIES`.
        progress: Whether long calls show a line on standard error. Default: in a terminal and in a notebook.
        spool: Directory for temporary files, of up to twice the data. Default: `GEOCLAIM_SPOOL`, `TMPDIR`, or `/var/tmp`.
    """

    def variable(name: str) -> str | None:
        return os.environ.get(f"GEOCLAIM_{name}") or None

    if local is None and brokers is None and store is None:
        local, brokers, store, topic = variable("LOCAL"), variable("BROKERS"), variable("STORE"), topic or variable("TOPIC")
    spool = variable("SPOOL") if spool is None else spool
    arguments = {
        "local": None if local is None else os.path.abspath(path_of(local)),
        "brokers": brokers,
        "topic": topic,
        "store": None if store is None else path_of(store),
        "spool": None if spool is None else os.path.abspath(path_of(spool)),
        "kafka_config": variable("KAFKA_CONFIG"),
        "kafka_text": variable("KAFKA_PROPERTIES") or "",
        "kafka_properties": dict(kafka_properties or {}),
    }
    return Connection(_native.Topic(arguments), progress=_jobs.shows_progress() if progress is None else progress)


def _complete(result: T, gap: str | None) -> T:
    if gap is not None:
        raise IncompleteError(gap, result)
    return result


def _id_of(row: int, value: object) -> str:
    if isinstance(value, str):
        return value
    if isinstance(value, numbers.Integral) and not isinstance(value, bool):
        return str(int(value))
    # A larger float can be another id, rounded.
    if isinstance(value, float) and abs(value) < 2**53:
        return str(int(value) if value.is_integer() else value)
    raise InputError(f"cannot delete features: row {row}: {value!r} is no id; give text or numbers", row)


class Connection:
    """A topic with its store. Made by `connect`. Several threads can use it at the same time.

    In all calls, `aoi` is a box `(west, south, east, north)` in degrees, a path, a GeoDataFrame or GeoSeries in any
    reference system, or anything with `__geo_interface__`. None means everywhere. With `clip`, a feature has only its
    part in these areas, without heights if it is cut.
    """

    def __init__(self, topic: _native.Topic, *, progress: bool) -> None:
        self._topic = topic
        self._progress = progress

    def _run(self, job: _native.Job, kind: type[R]) -> R:
        report, gap, _ = _jobs.run(job, progress=self._progress)
        return _complete(kind._parse(report), gap)

    def publish(
        self,
        data: Data,
        *,
        id: str | None = None,
        delete_missing: bool = False,
        max_delete: int | str | None = None,
        create_topic: bool = True,
        partitions: int = 6,
        resend: bool = False,
        dry_run: bool = False,
    ) -> Published:
        """Publishes features. With a local topic or `delete_missing`, only changes are sent.

        Args:
            data: A GeoDataFrame, Arrow data with a geometry column, GeoJSON dicts, or paths of files.
            id: Column or property with the ids. Default: the column or member `id`, or else the named index of a frame.
                A frame that was read keeps its ids.
            delete_missing: Also delete the features that `data` does not have.
            max_delete: Refuse to delete more missing features than this: a number, or a share such as `"10%"`.
            create_topic: Create a Kafka topic that does not exist.
            partitions: Number of partitions of such a topic.
            resend: Also send unchanged features.
            dry_run: Only count the changes.

        Raises:
            InputError: If a row cannot be published, or missing features may not be deleted.
        """
        if not 0 < partitions < 2**31:
            raise ConfigurationError(f"cannot create a topic with partitions={partitions}: give a number from 1 on")
        source, id_name = data_of(data, None if id is None else str(id), is_whole=delete_missing)
        arguments = {
            "id": id_name,
            "delete_missing": delete_missing,
            "max_delete": None if max_delete is None else str(max_delete),
            "partitions": partitions if create_topic else None,
            "resend": resend,
            "dry_run": dry_run,
        }
        return self._run(self._topic.publish(source, arguments), Published)

    def delete(self, ids: str | int | Iterable[str | int]) -> Published:
        """Deletes the features with these ids. Consumers remove them from their copies."""
        # These would iterate over their keys, columns or bytes.
        if isinstance(ids, (Mapping, bytes, bytearray)) or hasattr(ids, "columns"):
            raise InputError(f"cannot delete features: a {type(ids).__name__} is no list of ids; give the ids alone")
        several = ids if isinstance(ids, Iterable) and not isinstance(ids, str) else [ids]
        return self._run(self._topic.delete([_id_of(*each) for each in enumerate(several)]), Published)

    def read(self, aoi: Area | None = None, *, clip: bool = False) -> Features:
        """Returns the features that the areas have now.

        Raises:
            IncompleteError: If a body is damaged, or the topic has lost events. Its `result` has the other features.
        """
        report, gap, table = _jobs.run(self._topic.read(area_of(aoi, clip=clip)), progress=self._progress)
        assert table is not None
        return _complete(Features(table, ReadReport._parse(report)), gap)

    def export(self, path: FilePath, aoi: Area | None = None, *, clip: bool = False) -> ReadReport:
        """Writes what `read` would return to a `.parquet`, `.geojson` or `.geojsonl` file, in bounded memory."""
        return self._run(self._topic.export(path_of(path), area_of(aoi, clip=clip)), ReadReport)

    def consume(
        self,
        sink: FilePath,
        aoi: Area | None = None,
        *,
        until_end: bool = False,
        clip: bool = False,
        group: str | None = None,
        layer: str | None = None,
    ) -> Consumed:
        """Keeps a regional copy up to date.

        Args:
            sink: A GeoPackage file, `postgres://USER@HOST/DATABASE`, or another sink of the command.
            aoi: Areas of the copy.
            until_end: Return at the end of the topic. By default, the call runs until Ctrl-C.
            clip: Store only the part of each feature that lies in the areas.
            group: Consumer group. With Kafka, each copy needs its own. Default: `geoclaim`; locally, one for each sink.
            layer: Layer or table. Default: `features`.

        Raises:
            IncompleteError: If the copy may differ from the published state.
        """
        target = {"sink": path_of(sink), "group": group, "layer": layer}
        return self._run(self._topic.consume(target, area_of(aoi, clip=clip), until_end), Consumed)

    def verify(
        self,
        sink: FilePath,
        aoi: Area | None = None,
        *,
        repair: bool = False,
        clip: bool = False,
        group: str | None = None,
        layer: str | None = None,
    ) -> Verified:
        """Compares a copy with the published state; with `repair`, makes it equal. Give the arguments of `consume`."""
        target = {"sink": path_of(sink), "group": group, "layer": layer}
        return self._run(self._topic.verify(target, area_of(aoi, clip=clip), repair), Verified)

    def changes(
        self,
        aoi: Area | None = None,
        *,
        group: str,
        until_end: bool = False,
        clip: bool = False,
        token: str | None = None,
    ) -> Generator[Batch, None, None]:
        """Follows the changes in some areas, from the last commit of a group on.

        A new group first gets all features of the areas. A batch without `commit` comes again, at once or in the next
        run. After a crash, the last committed batches can come again, too.

        Args:
            aoi: Areas to follow. A group keeps those of its first run.
            group: Name under which the topic keeps the position.
            until_end: Stop at the end of the topic. By default, the iterator waits for more changes.
            clip: Give only the part of each feature that lies in the areas.
            token: The `token` of the last batch that you have applied. With it, a local directory that was recreated
                or restored is noticed, too.

        Raises:
            ConfigurationError: If the group has followed other areas or another `clip`, if the topic was recreated, or
                if it has lost the batch of `token`.
            IncompleteError: If changes could not be passed on, or the group has missed deletions that the topic has
                forgotten.
        """
        job, changes = self._topic.changes(group, area_of(aoi, clip=clip), until_end, token)
        with _jobs.Running(job, progress=False) as running:
            while not running.has_ended(0):
                content = changes.take(_jobs.STEP_MILLISECONDS)
                if content is None:
                    continue
                batch = Batch(*content[:3], changes, content[3])
                try:
                    yield batch
                finally:
                    batch._expire()
        report, gap, _ = job.result()
        _complete(Consumed._parse(report), gap)
