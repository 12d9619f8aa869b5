"""A topic with its store, and the calls on it."""

from __future__ import annotations

import json
import numbers
import os
import threading
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any, Literal

from . import _display, _jobs, _native
from ._changes import Changes
from ._deletions import Deleted, change_options, id_of, is_empty
from ._errors import ConfigurationError, Error, IncompleteError, InputError
from ._events import EventId, EventValue, metadata_of
from ._features import Features, Rows
from ._feed import Feed
from ._inputs import Area, Data, FilePath, area_of, crs_name_of, data_of, is_database, path_of, returning_data_of
from ._json import is_of
from ._packages import require
from ._partitions import Partition, dask_frame_of
from ._releases import Date, Release, optional_text_of, sides_of, text_of, text_of_date
from ._reports import Consumed, Published, Pulled, Pushed, R, ReadReport, Verified

if TYPE_CHECKING:
    import geopandas


# The column or the columns with the ids.
Key = str | list[str] | tuple[str, ...]
# Names of columns; for several tables, the names for each table.
Columns = Iterable[str] | Mapping[str, Iterable[str]]
# Source of the ids that is no column.
IdRule = Literal["member", "index", "content"]
# Default maximum size of a cache of bodies.
CACHE_BYTES = 4 * 2**30


def connect(
    address: FilePath | None = None,
    *,
    local: FilePath | None = None,
    brokers: str | None = None,
    topic: str | None = None,
    dataset: str | None = None,
    store: FilePath | None = None,
    kafka_properties: Mapping[str, str] | None = None,
    progress: bool | None = None,
    spool: FilePath | None = None,
) -> Connection:
    """Names a dataset or a topic, and its store. This sends no request.

    Without `address`, `local`, `brokers` and `store`, the environment names them, as for the command: `GEOCLAIM_LOCAL`,
    `GEOCLAIM_BROKERS`, `GEOCLAIM_TOPIC` and `GEOCLAIM_STORE`. Credentials of the store always come from the environment.

    Args:
        address: URL of a dataset, `STORE/releases/NAME/`, instead of `store` and `dataset`.
        local: Directory with the topic and the store, instead of Kafka.
        brokers: Kafka or Redpanda brokers: `HOST:PORT[,HOST:PORT]`.
        topic: Name of the topic. Default with `local`: `features`.
        dataset: Name of the dataset. It is another spelling of `topic`.
        store: URL of the store, such as `s3://bucket/prefix`. A store alone allows `push`, `pull`, `read` and `export`.
            A reader of a dataset can also name its folder on a web server.
        kafka_properties: Properties of librdkafka, after those of `GEOCLAIM_KAFKA_CONFIG` and `GEOCLAIM_KAFKA_PROPERTIES`.
        progress: Whether long calls show a line on standard error. Default: in a terminal and in a notebook.
        spool: Directory for temporary files, of up to twice the data. Default: `GEOCLAIM_SPOOL`, `TMPDIR`, or `/var/tmp`.
    """

    def variable(name: str) -> str | None:
        return os.environ.get(f"GEOCLAIM_{name}") or None

    if dataset is not None and topic not in (None, dataset):
        raise ConfigurationError("cannot connect: dataset= and topic= are both set; give one of them")
    topic = topic if dataset is None else dataset
    if address is not None:
        own_store, name = _native.split_address(path_of(address))
        if local is not None or topic not in (None, name) or (store is not None and path_of(store).rstrip("/") != own_store):
            raise ConfigurationError(
                "cannot connect: the address names its own store and dataset; leave out local=, store= and dataset="
            )
        store, topic = own_store, name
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
    return Connection(arguments, progress=_jobs.shows_progress() if progress is None else progress)


def _complete[T](result: T, gap: str | None) -> T:
    if gap is not None:
        raise IncompleteError(gap, result)
    return result


def _cache_of(directory: FilePath | None, size: object) -> dict[str, object]:
    if isinstance(size, bool) or not isinstance(size, numbers.Integral) or not 0 <= int(size) < 2**64:
        raise ConfigurationError(f"cannot use cache_size={size!r}: it is no size; give a number of bytes as an integer")
    if directory is None:
        directory = os.environ.get("GEOCLAIM_BODY_CACHE") or None
    return {"directory": None if directory is None else os.path.abspath(path_of(directory)), "max_bytes": int(size)}


def _check_partitions(partitions: int) -> None:
    if not 0 < partitions < 2**31:
        raise ConfigurationError(f"cannot create a topic with partitions={partitions}: give a number from 1 on")


def _event_options(
    event_id: str | None, version: str | None, time: str | None, edges: str, *, patches: bool
) -> dict[str, object]:
    names = {"event_id": event_id, "version": version, "time": time}
    properties = {key: None if name is None else str(name) for key, name in names.items()}
    return {**properties, "patches": bool(patches), "long_edges": edges}


def _column_options(columns: Columns | None, drop_columns: Columns, *, all_columns: bool) -> dict[str, object]:
    return {"columns": _public(columns), "drop_columns": _names_of(drop_columns), "all_columns": bool(all_columns)}


def _names_of(names: Columns) -> list[str]:
    if isinstance(names, Mapping):
        return [f"{table}.{name}" for table, own in names.items() for name in _names_of(own)]
    return [names] if isinstance(names, str) else [str(name) for name in names]


def _names_of_key(key: Key | None) -> list[str]:
    return [] if key is None else _names_of(key if isinstance(key, (list, tuple)) else str(key))


def _pushed(data: object, key: Key | None, *, keeps_system: bool, has_rule: bool, are_upserts: bool) -> tuple[object, list[str]]:
    """Returns the data of a push for the native library, and the columns with the ids. A rule replaces a frame's index."""
    if are_upserts and is_empty(data):
        return None, _names_of_key(key)
    returning = returning_data_of(data, keeps_system=keeps_system)
    if returning is not None:
        return returning, _names_of_key(key)
    source, names = _keyed(data, key, is_whole=False, keeps_system=keeps_system)
    return source, [] if has_rule and key is None else names


def _keyed(data: object, key: Key | None, *, is_whole: bool, keeps_system: bool = False) -> tuple[object, list[str]]:
    """Returns the data for the native library, and the columns with the ids."""
    names = _names_of_key(key)
    # One column of several need not be unique.
    is_whole = is_whole and len(names) < 2
    source, first = data_of(data, names[0] if names else None, is_whole=is_whole, keeps_system=keeps_system)
    return source, [] if first is None else [first, *names[1:]]


def _chosen(names: Columns | None) -> list[str] | None:
    return None if names is None else _names_of(names)


def _public(columns: Columns | None) -> list[str] | None:
    """Returns the public columns. A table without an entry keeps all, so an empty entry must not look like none."""
    if isinstance(columns, Mapping):
        columns = {table: _names_of(own) for table, own in columns.items()}
        for table, own in columns.items():
            if not own:
                raise ConfigurationError(
                    f"cannot keep no column of the table {table!r}: its list is empty; list at least its key"
                )
    return _chosen(columns)


def _input_options(
    columns: Columns | None,
    drop_columns: Columns,
    input_layer: str | None,
    sql: str | None,
    geometry_columns: Iterable[str],
    input_encoding: str | None,
    decimal_mark: str | None,
    text_columns: Iterable[str],
    *,
    max_download: int | None = None,
    accept_page: bool = False,
) -> dict[str, object]:
    if max_download is not None and not (isinstance(max_download, int) and 0 <= max_download < 2**63):
        raise ConfigurationError(f"cannot use max_download={max_download!r}: it is no size; give a number of bytes")
    return {
        "columns": _public(columns),
        "drop_columns": _names_of(drop_columns),
        "input_layer": input_layer,
        "max_download": max_download,
        "accept_page": accept_page,
        "sql": sql,
        "geometry_columns": _names_of(geometry_columns),
        "input_encoding": input_encoding,
        "decimal_mark": decimal_mark,
        "text_columns": _names_of(text_columns),
    }


def _reading_options(
    *,
    bbox: Iterable[float] | None,
    crs: str | int | None,
    ignore_crs: bool,
    id_rule: IdRule | None,
    table_id: Mapping[str, IdRule] | None = None,
    unit: str = "feature",
    strict: bool = False,
    long_edges: str = "suspect",
    max_body: int | None = None,
    inline_limit: int | None = None,
    envelope: str = "geoclaim",
    input_region: str | None = None,
    input_endpoint: str | None = None,
) -> dict[str, object]:
    for name, size in {"max_body": max_body, "inline_limit": inline_limit}.items():
        if size is not None and not (isinstance(size, int) and 0 <= size < 2**63):
            raise ConfigurationError(f"cannot use {name}={size!r}: it is no size; give a number of bytes")
    try:
        sides = None if bbox is None else [float(side) for side in bbox]
    except (TypeError, ValueError) as error:
        raise ConfigurationError(f"cannot use bbox={bbox!r}: it is no box; give west, south, east and north") from error
    return {
        "bbox": sides,
        "crs": None if crs is None else str(crs_name_of(crs)),
        "ignore_crs": ignore_crs,
        "id_rule": id_rule,
        "table_id": list((table_id or {}).items()),
        "unit": unit,
        "strict": strict,
        "long_edges": long_edges,
        "max_body": max_body,
        "inline_limit": inline_limit,
        "envelope": envelope,
        "input_region": input_region,
        "input_endpoint": input_endpoint,
    }


class Connection:
    """A dataset or a topic, with its store. Made by `connect`. Several threads can use it at the same time.

    In all calls, `aoi` is a bounding box `(west, south, east, north)` in degrees, a path, a GeoDataFrame or GeoSeries
    in any CRS, or anything with `__geo_interface__`. None means everywhere. With `clip`, features are clipped to these
    areas. A feature that is cut loses its Z values.

    `where` is a filter in the text form of CQL2, such as `"status = 'active' AND area > 100"`, and `aoi_where` chooses
    areas from a file in the same way. `columns` keeps only these properties and the ids. `to_crs` is an EPSG code, a
    name such as `"EPSG:2056"`, or `"source"`.

    A release is a number, or a date for the last release up to the end of that day in UTC, or a time with its zone. Dates
    and times are objects of `datetime`, or strings such as `"2026-03-01"`.

    For a dataset with several tables, `where` and `columns` are mappings with an entry for each table that they apply to.
    """

    def __init__(self, arguments: Mapping[str, object], *, progress: bool) -> None:
        self._topic = _native.Topic(arguments)
        self._has_topic = bool(arguments["local"] or arguments["brokers"])
        self._arguments = arguments
        self._progress = progress

    def __repr__(self) -> str:
        places = (f"{name}={text!r}" for name, text in _display.places(self._arguments).items())
        return f"<geoclaim.Connection {' '.join(places)}>"

    def _repr_html_(self) -> str:
        places = _display.places(self._arguments)
        return _display.table("geoclaim.Connection", places, [places.values()])

    def __getstate__(self) -> dict[str, Any]:
        return {**vars(self), "_topic": None}

    def __setstate__(self, state: dict[str, Any]) -> None:
        vars(self).update(state, _topic=_native.Topic(state["_arguments"]))

    def _run(self, job: _native.Job, kind: type[R], stop: threading.Event | None = None) -> R:
        report, gap, _ = _jobs.run(job, progress=self._progress, stop=stop)
        return _complete(kind._parse(report), gap)

    def _keeps_system(self, data: object, *, may_change: bool) -> bool:
        """Returns whether a frame keeps its system. A topic, and a dataset in WGS 84, need a custom one transformed."""
        crs = getattr(data, "crs", None) if is_of(data, "geopandas", "GeoDataFrame") else None
        if crs is None or crs.to_epsg() is not None:
            return True
        if self._has_topic:
            return False
        try:
            return may_change or self.status().get("crs") != "EPSG:4326"
        except Error:
            # The push itself reports a store that cannot be read.
            return True

    def _tables_of(
        self,
        data: Data | Mapping[str, Data] | None,
        id: Key | Mapping[str, Key] | None,
        id_rule: IdRule | None,
        table_id: Mapping[str, IdRule] | None = None,
        *,
        may_change: bool,
        are_upserts: bool = False,
    ) -> tuple[list[tuple[str | None, object]], list[list[str]]]:
        """Returns the inputs of a push, each with its table if it names one, and the columns of each key."""
        ids = [_names_of({table: key}) for table, key in id.items()] if isinstance(id, Mapping) else []
        general = None if isinstance(id, Mapping) else id
        if general is not None and id_rule is not None:
            raise ConfigurationError("cannot use two sources of the ids for one table; give id= or id_rule=")
        if not (isinstance(data, Mapping) and is_database(data)):
            keeps_system = self._keeps_system(data, may_change=may_change)
            source, names = _pushed(
                data, general, keeps_system=keeps_system, has_rule=id_rule is not None, are_upserts=are_upserts
            )
            return [(None, source)], ids + ([names] if names else [])
        inputs: list[tuple[str | None, object]] = []
        for table, own in data.items():
            given = id.get(table) if isinstance(id, Mapping) else general
            has_rule = id_rule is not None or table in (table_id or {})
            source, names = _pushed(own, given, keeps_system=not self._has_topic, has_rule=has_rule, are_upserts=are_upserts)
            inputs.append((str(table), source))
            ids += [_names_of({table: names})] if names else []
        return inputs, ids

    def push(
        self,
        data: Data | Mapping[str, Data] | None = None,
        *,
        id: Key | Mapping[str, Key] | None = None,
        message: str = "",
        changes: bool = False,
        deleted: Deleted | Mapping[str, Deleted] | None = None,
        parent: int | None = None,
        expect_features: int | None = None,
        max_delete: int | str | None = None,
        max_change: int | str | None = None,
        table_max_delete: Mapping[str, int | str] | None = None,
        table_max_change: Mapping[str, int | str] | None = None,
        allow_schema_change: bool = False,
        create_topic: bool = True,
        partitions: int = 6,
        resend: bool = False,
        dry_run: bool = False,
        columns: Columns | None = None,
        drop_columns: Columns = (),
        all_columns: bool = False,
        no_bbox: bool = False,
        input_layer: str | None = None,
        sql: str | None = None,
        geometry_columns: Iterable[str] = (),
        input_encoding: str | None = None,
        decimal_mark: Literal["point", "comma"] | None = None,
        text_columns: Iterable[str] = (),
        accept_row_security: bool = False,
        max_download: int | None = None,
        accept_page: bool = False,
        tables: Iterable[str] | None = None,
        all_tables: bool = False,
        add_tables: Iterable[str] = (),
        input_schema: str | None = None,
        describe: bool | None = None,
        title: str | None = None,
        description: str | None = None,
        licence: str | None = None,
        attribution: str | None = None,
        pages: bool | None = None,
        download: Literal["parquet", "gpkg", "none"] | None = None,
        keep_releases: int | str | None = None,
        id_rule: IdRule | None = None,
        table_id: Mapping[str, IdRule] | None = None,
        bbox: Iterable[float] | None = None,
        crs: str | int | None = None,
        ignore_crs: bool = False,
        unit: Literal["feature", "body"] = "feature",
        strict: bool = False,
        long_edges: Literal["auto", "reject", "suspect", "cross"] = "auto",
        max_body: int | None = None,
        inline_limit: int | None = None,
        envelope: Literal["geoclaim", "cloudevents"] = "geoclaim",
        input_region: str | None = None,
        input_endpoint: str | None = None,
        date: Date | None = None,
    ) -> Pushed:
        """Makes one or more tables the next release of the dataset, atomically.

        The dataset remembers its tables, its metadata, `id`, `columns`, `drop_columns` and `accept_row_security`.
        With several tables, `id`, `columns` and `drop_columns` are mappings with an entry for each table that they
        apply to. The other arguments are those of `publish`.

        Args:
            data: As for `publish`, also without geometry; or a mapping from the names of tables to such data.
                What `read` has returned keeps its ids and its types, also as Arrow or as a frame.
            changes: Treat `data` as upserts: add or replace its rows, and keep all others. It can be absent or empty.
                If the dataset has several tables, name those to update in `tables`, or give a mapping.
            deleted: With `changes`, the ids to delete: a list, an array, an Arrow table or a frame with the key, the path
                of a file or a folder, or a list of Parquet files; or a mapping from the names of tables to these. The
                report counts the ids that the table lacks in `unknown_deletions`.
            parent: Refuse the push unless the latest release has this number. Give 0 if there must be no release yet.
            expect_features: Refuse the push unless the new release has this number of features.
            tables: Release these tables of a file or a database.
            all_tables: Release all its tables. A later table needs `add_tables`, and a renamed one `allow_schema_change`.
            add_tables: Add these tables to those that the dataset already has.
            input_schema: Database schema that contains the tables.
            describe: Whether to release the source's metadata: titles, licence, aliases, comments, coded values and
                QGIS styles.
            title: Title of the dataset, instead of that of the source. An empty string resets it.
            description: The same for its description.
            licence: The same for the licence of all tables.
            attribution: The same for their attribution.
            pages: Whether the dataset has a web page in the store. It remembers this and the next two settings.
            download: Format in which the store offers the last two releases as files to download.
            keep_releases: How much history a sweep keeps: `"forever"`, a number of releases, or a duration such as `"365d"`.
            message: Text that describes the release.
            date: Date of the release, to import an archive. A time needs a zone. Dates must not decrease.
            max_delete: Refuse a release that deletes more features than this: a number, or a percentage such as `"10%"`.
                A lost geometry counts as a deletion. Default: as for `publish`.
            max_change: Refuse a release that adds, changes and deletes more features than this.
            table_max_delete: Limits that some tables have instead of `max_delete`, such as `{"works": "100%"}`.
            table_max_change: The same for `max_change`.
            allow_schema_change: Accept a release that drops a table or a column, or changes a column's type or the CRS.
            resend: Make a release even if nothing has changed, and rewrite all its files.
            all_columns: Forget the `columns` and `drop_columns` of earlier pushes.
            id_rule: Instead of `id`: the feature's own id, the number of its row, or a hash of its content.
            table_id: The same for some tables, such as `{"trees": "content"}`. It replaces what they remember.
            bbox: Read only the features in `(west, south, east, north)`, from GeoParquet or Arrow. Later pushes remember it.
            no_bbox: Forget the `bbox` of earlier pushes.
            crs: CRS of the coordinates, such as `2056`. Default: the one that the data declares, or else WGS 84.
            ignore_crs: Ignore the CRS that the data declares.
            unit: With `"body"`, a whole GeoJSON document is one feature.
            strict: Reject rings that are open or too short, and lines with one position.
            long_edges: How to read an edge of more than 180 degrees of longitude, as for `publish`.
            max_body: Size of the largest feature, in bytes.
            inline_limit: Size of the largest record of a topic that contains its body, in bytes.
            envelope: Format of the envelopes in a topic.
            input_region: Region of a bucket with input files.
            input_endpoint: URL of the S3 server of a public bucket with input files.

        Raises:
            InputError: If a row is invalid, or the release exceeds a limit. Nothing is sent then.
        """
        _check_partitions(partitions)
        if bbox is not None and no_bbox:
            raise ConfigurationError("cannot use bbox= with no_bbox=; give one of them")
        if data is None and not changes:
            raise InputError("cannot push: there is no data; give a table, or changes=True for deletions alone")
        of_changes = change_options(changes=changes, deleted=deleted, parent=parent, expect_features=expect_features)
        source, ids = self._tables_of(data, id, id_rule, table_id, may_change=allow_schema_change, are_upserts=changes)
        arguments = {
            "id": None,
            "delete_missing": True,
            "writer": None,
            "max_delete": None if max_delete is None else str(max_delete),
            "partitions": partitions if create_topic else None,
            "resend": resend,
            "dry_run": dry_run,
            "accept_row_security": accept_row_security,
            **_input_options(
                columns,
                drop_columns,
                input_layer,
                sql,
                geometry_columns,
                input_encoding,
                decimal_mark,
                text_columns,
                max_download=max_download,
                accept_page=accept_page,
            ),
        }
        release = {
            **of_changes,
            "message": message,
            "date": text_of_date(date),
            "max_change": None if max_change is None else str(max_change),
            "table_max_delete": [(name, str(it)) for name, it in (table_max_delete or {}).items()],
            "table_max_change": [(name, str(it)) for name, it in (table_max_change or {}).items()],
            "allow_schema_change": allow_schema_change,
            "all_columns": all_columns,
            "no_bbox": no_bbox,
            "previews": False,
            "ids": ids,
            "tables": _chosen(tables),
            "all_tables": all_tables,
            "add_tables": _names_of(add_tables),
            "input_schema": input_schema,
            "describe": describe,
            "title": title,
            "description": description,
            "licence": licence,
            "attribution": attribution,
            "pages": pages,
            "download": download,
            "keep_releases": None if keep_releases is None else str(keep_releases),
            "reading": _reading_options(
                bbox=bbox,
                crs=crs,
                ignore_crs=ignore_crs,
                id_rule=id_rule,
                table_id=table_id,
                unit=unit,
                strict=strict,
                long_edges=long_edges,
                max_body=max_body,
                inline_limit=inline_limit,
                envelope=envelope,
                input_region=input_region,
                input_endpoint=input_endpoint,
            ),
        }
        return self._run(self._topic.push(source, arguments, release), Pushed)

    def pull(
        self,
        copy: FilePath,
        aoi: Area | None = None,
        *,
        clip: bool | None = None,
        layer: str | None = None,
        release: Release | None = None,
        everything: bool = False,
        replace: bool = False,
        where: str | Mapping[str, str] | None = None,
        aoi_where: str | None = None,
        columns: Columns | None = None,
        to_crs: str | int | None = None,
        tables: Iterable[str] | None = None,
        all_tables: bool = False,
        like_source: bool | None = None,
    ) -> Pulled:
        """Creates or updates a copy of the dataset in a GeoPackage or in PostGIS, in one transaction.

        The copy remembers its selection and the release that was named, so a later call needs none of them.

        Args:
            copy: Path of a GeoPackage, or a `postgres://` URL.
            layer: Layer, or `SCHEMA.TABLE`. Default: the name of the dataset. For several tables, a pattern such as `town.*`.
            release: Pin the copy to the release with this number or date. `"latest"` unpins it.
            everything: Reset the selection that the copy remembers. The selection of this call still applies.
            replace: Switch the layer to another dataset, or to one that was recreated.
            tables: Take only these tables of a dataset that has several. Each becomes a layer.
            all_tables: Take all tables again.
            like_source: Whether to keep the source's name for the geometry column, and the widths of its text columns.
        """
        arguments = {
            "copy": path_of(copy),
            "layer": layer,
            "clip": clip,
            "release": optional_text_of(release),
            "everything": everything,
            "replace": replace,
            "all_tables": all_tables,
            "like_source": like_source,
        }
        chosen = area_of(
            aoi, clip=False, tables=_chosen(tables), aoi_where=aoi_where, where=where, columns=_chosen(columns), to_crs=to_crs
        )
        return self._run(self._topic.pull(arguments, chosen), Pulled)

    def rollback(self, release: Release, *, message: str | None = None) -> Pushed:
        """Makes a new release with the features and the schema of an earlier one. All copies and consumers follow it."""
        return self._run(self._topic.rollback(text_of(release), message), Pushed)

    def diff(
        self,
        old: Release | None = None,
        new: Release | None = None,
        aoi: Area | None = None,
        *,
        where: str | None = None,
        aoi_where: str | None = None,
        columns: Iterable[str] | None = None,
        table: str | None = None,
        since: int | str | None = None,
        copy: FilePath | None = None,
        layer: str | None = None,
        all_changes: bool = False,
    ) -> geopandas.GeoDataFrame:
        """Returns the changes between two releases, by default the last two, in EPSG:4326.

        The index has the ids. The first columns are `change` (`added`, `changed` or `deleted`), `side` (`old` or `new`),
        and `changed`, a list of columns. A changed feature has a row for each side. `attrs` has the counts, and in
        `changes` the first features with their names and their old and new values. Of several tables, `table` chooses one.

        Args:
            old: Release with the old values. With 0, all features are added.
            new: Release with the new values.
            since: Cursor or number of the release that you have, or 0. The frame has the later changes, and
                `attrs["cursor"]` is the value for the next call. Only a cursor detects a store that was restored from a backup.
            copy: A pulled copy. The frame has what its next `pull` will change, within its selection.
            layer: Layer of that copy. Default: the name of the dataset.
            all_changes: Whether `attrs["changes"]` lists all features. The rows of the frame always have all.
        """
        chosen = area_of(aoi, clip=False, tables=_chosen(table), aoi_where=aoi_where, where=where, columns=_chosen(columns))
        sides = {**sides_of(old, new, since, copy, layer), "all_changes": all_changes}
        return self._changes_of(self._topic.diff(sides, chosen))

    def preview(
        self,
        data: Data | Mapping[str, Data],
        *,
        id: Key | None = None,
        input_layer: str | None = None,
        sql: str | None = None,
        no_bbox: bool = False,
        table: str | None = None,
        id_rule: IdRule | None = None,
        bbox: Iterable[float] | None = None,
        crs: str | int | None = None,
        ignore_crs: bool = False,
    ) -> geopandas.GeoDataFrame:
        """Returns what a `push` of this table would change, as `diff` does. Writes nothing, and applies no guards.

        If there are several tables, `table` chooses one.
        """
        source, ids = self._tables_of(data, id, id_rule, may_change=False)
        arguments = {
            "id": None,
            "delete_missing": True,
            "writer": None,
            "max_delete": None,
            "partitions": None,
            "resend": False,
            "dry_run": True,
            "accept_row_security": False,
        }
        options = _input_options(None, (), input_layer, sql, (), None, None, ())
        release = {
            **change_options(),
            "message": "",
            "date": None,
            "max_change": None,
            "table_max_delete": [],
            "table_max_change": [],
            "allow_schema_change": False,
            "all_columns": False,
            "no_bbox": no_bbox,
            "previews": True,
            "ids": ids,
            "tables": _chosen(table),
            "all_tables": False,
            "add_tables": [],
            "reading": _reading_options(bbox=bbox, crs=crs, ignore_crs=ignore_crs, id_rule=id_rule),
            **dict.fromkeys(["input_schema", "describe", "title", "description", "licence", "attribution"]),
            **dict.fromkeys(["pages", "download", "keep_releases"]),
        }
        return self._changes_of(self._topic.push(source, {**arguments, **options}, release))

    def _changes_of(self, job: _native.Job) -> geopandas.GeoDataFrame:
        report, _, table = _jobs.run(job, progress=self._progress)
        assert table is not None
        frame = Rows(table).to_geopandas()
        if frame.empty:
            frame = frame.reindex(columns=["change", "side", "changed", *frame.columns])
        frame.attrs.update(json.loads(report))
        return frame

    def log(self, id: str | int, *, table: str | None = None, columns: Iterable[str] | None = None) -> dict[str, Any]:
        """Returns the report of `geoclaim log`. Its `versions` are those of one feature, the newest first.

        Args:
            id: Id of the feature.
            table: Look only in this table. Default: each table that has the id.
            columns: List only changes of these columns and of the geometry.
        """
        report, _, _ = _jobs.run(self._topic.log(str(id), table, _chosen(columns)), progress=self._progress)
        log: dict[str, Any] = json.loads(report)
        return log

    def set_aside(self, copy: FilePath, *, layer: str | None = None, purge: bool = False) -> list[dict[str, str | None]]:
        """Returns the values that a copy saved from your own columns when it removed their rows. `purge` also deletes them."""
        report, _, _ = _jobs.run(self._topic.set_aside(path_of(copy), layer, purge), progress=False)
        values: list[dict[str, str | None]] = json.loads(report)
        return values

    def status(self, copy: FilePath | None = None) -> dict[str, Any]:
        """Returns the report of `geoclaim status`: of a copy, or else of the named dataset, or else of the store."""
        report, _, _ = _jobs.run(self._topic.status(None if copy is None else path_of(copy)), progress=False)
        status: dict[str, Any] = json.loads(report)
        return status

    def verify_dataset(self, *, repair: bool = False, give_up_damaged: bool = False) -> dict[str, Any]:
        """Checks each file of the dataset in its store. Returns the report of `geoclaim verify URL`, with `is_sound`.

        Args:
            repair: Whether to rebuild damaged files, where the store has the data for that.
            give_up_damaged: Whether to repair, and to abandon the earlier releases that remain damaged.
        """
        report, _, _ = _jobs.run(self._topic.verify_dataset(repair, give_up_damaged), progress=False)
        checked: dict[str, Any] = json.loads(report)
        return checked

    def publish(
        self,
        data: Data,
        *,
        id: Key | Mapping[str, Key] | None = None,
        delete_missing: bool = False,
        max_delete: int | str | None = None,
        create_topic: bool = True,
        partitions: int = 6,
        resend: bool = False,
        dry_run: bool = False,
        columns: Columns | None = None,
        drop_columns: Columns = (),
        all_columns: bool = False,
        input_layer: str | None = None,
        sql: str | None = None,
        geometry_columns: Iterable[str] = (),
        input_encoding: str | None = None,
        decimal_mark: Literal["point", "comma"] | None = None,
        text_columns: Iterable[str] = (),
        accept_row_security: bool = False,
        max_download: int | None = None,
        accept_page: bool = False,
        order: Literal["input", "feature"] = "input",
        event_id_property: str | None = None,
        version_property: str | None = None,
        time_property: str | None = None,
        patches: bool = False,
        long_edges: Literal["auto", "reject", "suspect", "cross"] = "auto",
        writer: str | None = None,
        tables: Iterable[str] | None = None,
        input_schema: str | None = None,
        table_max_delete: Mapping[str, int | str] | None = None,
        allow_schema_change: bool = False,
    ) -> Published:
        """Publishes features. With a local topic or `delete_missing`, only changes are sent.

        The call reads all of `data` first, and returns when its events are durable. For live events, use `feed`.

        Args:
            data: A GeoDataFrame, Arrow data with a geometry column, GeoJSON dicts, paths or URLs of files, or a
                `postgres://` URL.
            id: Column or property with the ids, or a list of several.
                Default: the column or field `id`, or else the named index of a frame.
                A frame that was read keeps its ids.
            delete_missing: Declare that `data` is the whole topic, and delete the features that it does not have.
            max_delete: Send nothing if more features than this are missing or have lost their geometry: a number, or a
                percentage such as `"10%"`. Default: ten, or a tenth; a database table may replace up to half of its rows.
            create_topic: Create a Kafka topic that does not exist.
            partitions: Number of partitions of such a topic.
            resend: Also send unchanged features.
            dry_run: Only count the changes.
            columns: Keep only these properties, and the one that `id` names. The topic remembers the list.
            drop_columns: Leave out these properties, in later calls too. After the first call with `delete_missing`, a new
                property is left out as well, with a warning.
            all_columns: Forget the `columns` and `drop_columns` of earlier calls.
            input_layer: Layer of a file that has several, or `SCHEMA.TABLE` of a database.
            sql: Query whose rows are read from a database, instead of a table.
            geometry_columns: Longitude and latitude columns of a CSV file, or its WKT column; or the geometry column of a
                database table.
            input_encoding: Encoding of CSV, GeoJSON or a Shapefile, such as `"windows-1252"`.
            decimal_mark: Decimal mark of the numbers in a CSV file. If you give it, thousands separators are accepted too.
            text_columns: Columns of a CSV file that stay text although they look like numbers.
            accept_row_security: Accept the rows that row-level security lets your role see as the whole table.
            max_download: Maximum size of a download from a URL, in bytes after decompression. Default: 10 GB.
            accept_page: Accept the response from a URL as the whole table, even if it looks like one page of several.
            order: Order of the events. With `"feature"`, an event does not wait for the uploads of other features.
            event_id_property: Column or property with the id of each event. A retry with the same id changes nothing.
            version_property: Column or property with the version of each feature: an integer that grows, or a time with a zone.
            time_property: Column or property with the time of each event: a time with a zone, or Unix seconds or milliseconds.
            patches: Also store a patch from the previous version of a large feature. A consumer with a cache then downloads
                only the patch.
            long_edges: With `"cross"`, an edge of more than 180 degrees of longitude crosses the antimeridian. With
                `"suspect"`, every area at its latitudes gets the feature. By default, a PostGIS `geometry` is suspect,
                and any other such feature is rejected.
            writer: Name of this source as the one writer of the topic. Default: with `delete_missing`, `SCHEMA.TABLE` for
                a table of a database, and else `"files"`. Without a name, `data` cannot add to the features of such a writer.
            tables: Publish these tables of a database or a file, each to the topic that has its name in place of `{table}`.
                `id`, `columns` and `drop_columns` are then mappings with an entry for each table that they apply to. A
                table that fails stops no other; the call raises its error at the end.
            input_schema: Database schema that contains the tables.
            table_max_delete: Limits that some tables have instead of `max_delete`, such as `{"works": "100%"}`.
            allow_schema_change: With `delete_missing`, accept `data` that lacks a column which each published feature has.

        Raises:
            InputError: If a row cannot be published, or a whole input is refused.
            ConfigurationError: If the topic has another writer.
        """
        _check_partitions(partitions)
        if tables is None and (isinstance(id, Mapping) or input_schema is not None or table_max_delete):
            raise ConfigurationError("cannot use an argument for several tables: none are named; give tables=")
        source, id_names = _keyed(data, _names_of(id) if isinstance(id, Mapping) else id, is_whole=delete_missing)
        arguments = {
            "id": id_names or None,
            "delete_missing": delete_missing,
            "allow_schema_change": allow_schema_change,
            "writer": writer,
            "max_delete": None if max_delete is None else str(max_delete),
            "partitions": partitions if create_topic else None,
            "resend": resend,
            "dry_run": dry_run,
            "accept_row_security": accept_row_security,
            **_input_options(
                None,
                (),
                input_layer,
                sql,
                geometry_columns,
                input_encoding,
                decimal_mark,
                text_columns,
                max_download=max_download,
                accept_page=accept_page,
            ),
        }
        events = _event_options(event_id_property, version_property, time_property, long_edges, patches=patches)
        events |= _column_options(columns, drop_columns, all_columns=all_columns)
        if tables is None:
            return self._run(self._topic.publish(source, arguments, order, events, None), Published)
        several = {
            "tables": _names_of(tables),
            "input_schema": input_schema,
            "table_max_delete": [(name, str(it)) for name, it in (table_max_delete or {}).items()],
        }
        report, _, _ = _jobs.run(self._topic.publish(source, arguments, order, events, several), progress=self._progress)
        return Published._of_tables(report)

    def feed(
        self,
        *,
        id: Key | None = None,
        create_topic: bool = True,
        partitions: int = 6,
        order: Literal["input", "feature"] = "input",
        event_id_property: str | None = None,
        version_property: str | None = None,
        time_property: str | None = None,
        patches: bool = False,
        long_edges: Literal["reject", "suspect", "cross"] = "reject",
        columns: Iterable[str] | None = None,
        drop_columns: Iterable[str] = (),
        all_columns: bool = False,
        independent: bool = False,
        timeout: float | None = None,
        writer: str | None = None,
    ) -> Feed:
        """Starts a feed, which publishes events one by one. Use it in `with` or `async with`, and keep it open.

        Each event is sent, without a comparison with the state. The other arguments are those of `publish`. What you
        give to `Feed.send` takes precedence over the properties that they name.

        Args:
            independent: For a service with many callers. Each receipt resolves when its own event is durable, and only
                the events of one feature keep their order. An outage fails the events that it touches, and the feed goes on.
            timeout: Seconds after which an event of an independent feed fails, from the call of `send`. Default: 25.
            writer: Name of the feed as the one writer of the topic. Default: `"changes"`, which all feeds share.
        """
        _check_partitions(partitions)
        if timeout is not None and not (isinstance(timeout, (int, float)) and timeout > 0):
            raise ConfigurationError(f"cannot use the timeout {timeout!r}: it must be above 0; give a number of seconds")
        arguments = {
            "id": _names_of_key(id) or None,
            "partitions": partitions if create_topic else None,
            "order": order,
            "independent": bool(independent),
            "timeout": timeout,
            "writer": writer,
            "events": _event_options(event_id_property, version_property, time_property, long_edges, patches=patches)
            | _column_options(columns, drop_columns, all_columns=all_columns),
        }
        return Feed(*self._topic.feed(arguments))

    def hand_over(self, writer: str) -> None:
        """Makes another source the one writer of the topic. Stop the old writer first.

        Args:
            writer: The name that the refusal of the new writer shows, such as `"files"` or `"push"`.
        """
        _jobs.run(self._topic.hand_over(writer), progress=False)

    def delete(
        self,
        ids: str | int | Iterable[str | int],
        *,
        event_id: EventId | None = None,
        version: EventValue | None = None,
        occurred_at: EventValue | None = None,
    ) -> Published:
        """Deletes the features with these ids. Consumers remove them from their copies.

        Args:
            ids: One id, or several.
            event_id: Event id of each deletion. A retry with the same id changes nothing.
            version: Version of each deletion, above that of its feature. No event up to this version brings the feature back.
            occurred_at: Time of each deletion, with a zone. Default: now.
        """
        event = metadata_of(event_id, version, occurred_at)
        # These would iterate over their keys, columns or bytes.
        if isinstance(ids, (Mapping, bytes, bytearray)) or hasattr(ids, "columns"):
            raise InputError(f"cannot delete features: a {type(ids).__name__} is no list of ids; give the ids alone")
        several = ids if isinstance(ids, Iterable) and not isinstance(ids, str) else [ids]
        return self._run(self._topic.delete([str(id_of(*each)) for each in enumerate(several)], event), Published)

    def read(
        self,
        aoi: Area | None = None,
        *,
        clip: bool = False,
        where: str | None = None,
        aoi_where: str | None = None,
        columns: Iterable[str] | None = None,
        release: Release | None = None,
        to_crs: str | int | None = None,
        table: str | None = None,
    ) -> Features:
        """Returns the features that intersect the areas, now or in an earlier `release`. By default, they are in WGS 84.

        If the dataset has several tables, `table` chooses one.

        Raises:
            IncompleteError: If a body is damaged, or the topic has lost events. Its `result` has the other features.
        """
        chosen = area_of(
            aoi, clip=clip, tables=_chosen(table), aoi_where=aoi_where, where=where, columns=_chosen(columns), to_crs=to_crs
        )
        report, gap, rows = _jobs.run(self._topic.read(chosen, optional_text_of(release)), progress=self._progress)
        assert rows is not None
        return _complete(Features(rows, ReadReport._parse(report)), gap)

    def partitions(
        self,
        aoi: Area | None = None,
        *,
        clip: bool = False,
        where: str | None = None,
        aoi_where: str | None = None,
        columns: Iterable[str] | None = None,
        release: Release | None = None,
        to_crs: str | int | None = None,
        table: str | None = None,
        rows: int | None = None,
    ) -> list[Partition]:
        """Cuts what `read` would return from a dataset into partitions, which the workers of a cluster can read.

        Together they have each row of one release once, and all have the Arrow schema of the whole. There is at least
        one, and any can be empty.

        Args:
            rows: About how many stored rows a partition covers. Default: up to 250,000, and fewer if they are large.
        """
        if rows is not None and (isinstance(rows, bool) or not (isinstance(rows, numbers.Integral) and 0 < rows < 2**63)):
            raise ConfigurationError(f"cannot use rows={rows!r}: it is no size of a partition; give an integer from 1 on")
        chosen = area_of(
            aoi, clip=clip, tables=_chosen(table), aoi_where=aoi_where, where=where, columns=_chosen(columns), to_crs=to_crs
        )
        job = self._topic.partitions(chosen, optional_text_of(release), None if rows is None else int(rows))
        number, texts = json.loads(_jobs.run(job, progress=self._progress)[0])
        return [Partition(text, number, (at, len(texts)), self._arguments) for at, text in enumerate(texts)]

    def to_dask(
        self,
        aoi: Area | None = None,
        *,
        clip: bool = False,
        where: str | None = None,
        aoi_where: str | None = None,
        columns: Iterable[str] | None = None,
        release: Release | None = None,
        to_crs: str | int | None = None,
        table: str | None = None,
        rows: int | None = None,
    ) -> Any:
        """Returns the `partitions` as a lazy frame of dask-geopandas, with the ids as its index. Needs `geoclaim[dask]`.

        The release is chosen now. A table without geometry gives a plain frame of Dask.
        """
        require("dask_geopandas", "dask")
        return dask_frame_of(
            self.partitions(
                aoi,
                clip=clip,
                where=where,
                aoi_where=aoi_where,
                columns=columns,
                release=release,
                to_crs=to_crs,
                table=table,
                rows=rows,
            )
        )

    def export(
        self,
        path: FilePath,
        aoi: Area | None = None,
        *,
        clip: bool = False,
        where: str | Mapping[str, str] | None = None,
        aoi_where: str | None = None,
        columns: Columns | None = None,
        to_crs: str | int | None = None,
        release: Release | None = None,
        tables: Iterable[str] | None = None,
    ) -> ReadReport:
        """Writes what `read` would return to a `.gpkg`, `.parquet`, `.geojson` or `.geojsonl` file, in bounded memory.

        A GeoPackage gets all tables of a dataset, or those of `tables`. The other formats hold one. An existing
        file is replaced, but not a GeoPackage with other tables.
        """
        chosen = area_of(
            aoi, clip=clip, tables=_chosen(tables), aoi_where=aoi_where, where=where, columns=_chosen(columns), to_crs=to_crs
        )
        return self._run(self._topic.export(path_of(path), chosen, optional_text_of(release)), ReadReport)

    def consume(
        self,
        sink: FilePath,
        aoi: Area | None = None,
        *,
        until_end: bool = False,
        from_state: bool = False,
        clip: bool = False,
        group: str | None = None,
        layer: str | None = None,
        where: str | None = None,
        aoi_where: str | None = None,
        stop: threading.Event | None = None,
        cache: FilePath | None = None,
        cache_size: int = CACHE_BYTES,
        to_crs: Literal["source", "EPSG:4326", 4326] | None = None,
        accept_expired: bool = False,
    ) -> Consumed:
        """Keeps a regional copy up to date.

        Args:
            sink: A GeoPackage file, `postgres://USER@HOST/DATABASE`, or another sink of the command.
            aoi: Areas of the copy.
            until_end: Return at the end of the topic. By default, the call runs until Ctrl-C or `stop`.
            from_state: Give a new group the features of the snapshot and the later changes, instead of the whole log.
            clip: Store only the part of each feature that lies in the areas.
            group: Consumer group; each sink needs its own. Locally, each has a default. With Kafka, only a GeoPackage
                and PostGIS have one, `geoclaim`, and so has a router.
            layer: Layer or table. Default: `features`.
            where: Filter on the properties of the features, in the text form of CQL2.
            aoi_where: Filter of the same form that chooses areas from a file.
            stop: When another thread sets this event, the call finishes the changes in flight, and returns.
            cache: Directory that keeps downloaded bodies, and so the bases of patches. Default: `GEOCLAIM_BODY_CACHE`, or none.
            cache_size: Maximum size of the cache, in bytes. Default: 4 GiB.
            to_crs: With `"source"`, `stdout:` and `http://…` get the coordinates as they were published. Default: WGS 84.
            accept_expired: Accept that a plain topic has deleted records before they were read.

        Raises:
            IncompleteError: If the copy may differ from the published state.
        """
        if stop is not None and not hasattr(stop, "is_set"):
            raise ConfigurationError(f"cannot use stop={stop!r}: it is no event; give a threading.Event")
        target = {"sink": path_of(sink), "group": group, "layer": layer, "cache": _cache_of(cache, cache_size)}
        areas = area_of(aoi, clip=clip, aoi_where=aoi_where, where=where, to_crs=to_crs)
        return self._run(self._topic.consume(target, areas, until_end, from_state, bool(accept_expired)), Consumed, stop)

    def verify(
        self,
        sink: FilePath,
        aoi: Area | None = None,
        *,
        repair: bool = False,
        clip: bool = False,
        group: str | None = None,
        layer: str | None = None,
        where: str | None = None,
        aoi_where: str | None = None,
        cache: FilePath | None = None,
        cache_size: int = CACHE_BYTES,
    ) -> Verified:
        """Compares a copy with the published state; with `repair`, repairs what differs.

        Give the arguments of `consume`; a repair refuses others. A pulled layer needs none.
        """
        target = {"sink": path_of(sink), "group": group, "layer": layer, "cache": _cache_of(cache, cache_size)}
        return self._run(self._topic.verify(target, area_of(aoi, clip=clip, aoi_where=aoi_where, where=where), repair), Verified)

    def changes(
        self,
        aoi: Area | None = None,
        *,
        group: str | None,
        until_end: bool = False,
        from_state: bool = False,
        clip: bool = False,
        token: str | None = None,
        cache: FilePath | None = None,
        cache_size: int = CACHE_BYTES,
        batch_size: int = 500,
        accept_expired: bool = False,
    ) -> Changes:
        """Follows the changes in some areas, from the last commit of a group on. Use it with `for` or `async for`.

        A new group first gets all features of the areas. A batch without `commit` comes again, at once or in the next
        run. After a crash, the last committed batches can come again, too.

        Args:
            aoi: Areas to follow. A group keeps those of its first run.
            group: Name under which the topic keeps the position. For a table in memory, give None and `from_state`:
                each call then begins with all features, and leaves no position.
            until_end: Stop at the end of the topic. By default, the iterator waits for more changes.
            from_state: Give a new group the features of the snapshot and the later changes, instead of the whole log.
            clip: Give only the part of each feature that lies in the areas.
            token: The `token` of the last batch that you have applied. With it, a local directory that was recreated
                or restored is noticed, too.
            cache: Directory that keeps downloaded bodies, and so the bases of patches. Default: `GEOCLAIM_BODY_CACHE`, or none.
            cache_size: Maximum size of the cache, in bytes. Default: 4 GiB.
            batch_size: Maximum number of changes in a batch. In a rebalance, the group waits for your `commit`, up to
                `max.poll.interval.ms`.
            accept_expired: Accept that a plain topic has deleted records before they were read.

        Raises:
            ConfigurationError: If the group has followed other areas or another `clip`, if the topic was recreated, or
                if it has lost the batch of `token`.
            IncompleteError: If changes could not be passed on, or the group has missed deletions that the topic has
                forgotten.
        """
        if group is None and not from_state:
            raise ConfigurationError("cannot follow changes: no group keeps the position; name one, or give from_state=True")
        if isinstance(batch_size, bool) or not isinstance(batch_size, numbers.Integral) or not 0 < int(batch_size) < 2**31:
            raise ConfigurationError(f"cannot use batch_size={batch_size!r}: it is no size of a batch; give an integer from 1 on")
        kept = _cache_of(cache, cache_size)

        def start() -> tuple[_native.Job, _native.Changes]:
            areas = area_of(aoi, clip=clip)
            return self._topic.changes(group, areas, until_end, from_state, token, kept, int(batch_size), bool(accept_expired))

        return Changes(group, start)
