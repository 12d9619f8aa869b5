"""A live feed: events that a program sends one by one."""

from __future__ import annotations

import atexit
import copy
import os
import threading
import time
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from . import _jobs, _native
from ._deletions import id_of
from ._errors import ConfigurationError, Error, IncompleteError, InputError
from ._events import EventId, EventValue, metadata_of
from ._inputs import GeoObject
from ._json import JSON_ERRORS, JsonWriter
from ._receipts import Failures, Receipt
from ._reports import Published

if TYPE_CHECKING:
    import asyncio

Feature = Mapping[str, Any] | GeoObject

# Pause of a waiting caller. In it, signals, other threads and other tasks get their turn.
PAUSE_SECONDS = 0.005


def _wait_until(condition: Callable[[], bool]) -> None:
    while not condition():
        time.sleep(PAUSE_SECONDS)


async def _await_until(condition: Callable[[], bool]) -> None:
    import asyncio

    while not condition():
        await asyncio.sleep(PAUSE_SECONDS)


class Feed:
    """Publishes events one by one. Made by `Connection.feed`; use it in `with` or `async with`.

    Threads and tasks can share it. Leaving the block closes it; after Ctrl-C or a cancellation, the accepted events get
    only three more seconds. `report` then has the counts, unless the feed has failed.
    """

    def __init__(self, job: _native.Job, native: _native.Feed) -> None:
        self.report: Published | None = None
        self._job = job
        self._native = native
        self._process = os.getpid()
        self._writer = JsonWriter()
        self._failures = Failures()
        self._error: BaseException | None = None
        self._is_closed = False
        self._has_ended = False
        # Senders wait for room one after the other, so that small events cannot keep a large one out.
        self._thread_turn = threading.RLock()
        self._task_turns: dict[asyncio.AbstractEventLoop, asyncio.Lock] = {}
        atexit.register(self.close)
        threading.Thread(target=self._watch, name="geoclaim-receipts", daemon=True).start()

    def send(
        self,
        feature: Feature,
        *,
        event_id: EventId | None = None,
        version: EventValue | None = None,
        occurred_at: EventValue | None = None,
    ) -> Receipt:
        """Adds a feature, or replaces the one with its id. Waits while the feed has no room, but not until it is durable.

        Args:
            feature: A GeoJSON Feature in WGS 84, as a dict or with `__geo_interface__`. Its geometry can be of shapely.
            event_id: Id of the event. A retry with the same id changes nothing. Default: a new id.
            version: An integer that grows with each change of the feature, or a time with a zone. The higher one wins.
            occurred_at: A time with a zone, or Unix seconds or milliseconds. Default: now.

        Raises:
            InputError: If an argument is invalid. The receipt has the error of an invalid geometry or feature id.
            Error: If the feed is closed, or the error that has ended it.
        """
        return self._queue(self._text_of(feature), event_id, version, occurred_at)

    def delete(
        self,
        id: str | int,
        *,
        event_id: EventId | None = None,
        version: EventValue | None = None,
        occurred_at: EventValue | None = None,
    ) -> Receipt:
        """Deletes a feature, with the arguments of `send`. A version must be above that of the feature."""
        return self._queue(str(id_of(0, id)), event_id, version, occurred_at)

    async def asend(
        self,
        feature: Feature,
        *,
        event_id: EventId | None = None,
        version: EventValue | None = None,
        occurred_at: EventValue | None = None,
    ) -> Receipt:
        """Does what `send` does, without blocking the event loop. A cancelled call sends nothing."""
        return await self._aqueue(self._text_of(feature), event_id, version, occurred_at)

    async def adelete(
        self,
        id: str | int,
        *,
        event_id: EventId | None = None,
        version: EventValue | None = None,
        occurred_at: EventValue | None = None,
    ) -> Receipt:
        """Does what `delete` does, without blocking the event loop."""
        return await self._aqueue(str(id_of(0, id)), event_id, version, occurred_at)

    def close(self) -> None:
        """Takes no more events, and waits until each receipt has its result.

        Raises:
            IncompleteError: If an event has failed, and nobody has checked its receipt.
            Error: The error that has ended the feed.
        """
        self.__exit__(None, None, None)

    async def aclose(self) -> None:
        """Does what `close` does, without blocking the event loop."""
        await self.__aexit__(None, None, None)

    def __enter__(self) -> Feed:
        try:
            _wait_until(self._is_open)
        except BaseException as error:
            self._begin_close(error)
            raise
        return self

    async def __aenter__(self) -> Feed:
        try:
            await _await_until(self._is_open)
        except BaseException as error:
            self._begin_close(error)
            raise
        return self

    def __exit__(self, kind: object, cause: BaseException | None, traceback: object) -> None:
        if self._process != os.getpid():
            return
        try:
            self._begin_close(cause)
            _wait_until(lambda: self._has_ended)
        finally:
            self._job.stop()
        self._raise_failures(cause)

    async def __aexit__(self, kind: object, cause: BaseException | None, traceback: object) -> None:
        try:
            self._begin_close(cause)
            await _await_until(lambda: self._has_ended)
        finally:
            self._job.stop()
        self._raise_failures(cause)

    def _text_of(self, feature: Feature) -> bytes:
        members = getattr(feature, "__geo_interface__", feature)
        if not isinstance(members, Mapping) or members.get("type") != "Feature":
            raise InputError(f'cannot send the {type(feature).__name__}: it is no feature; give a dict with "type": "Feature"')
        try:
            return self._writer.encode(members).encode()
        except JSON_ERRORS as error:
            raise InputError(f"cannot send the feature {members.get('id')!r}: {error}; convert the value to text") from error

    def _queue(self, content: bytes | str, *metadata: object) -> Receipt:
        # In a forked process, the owner of the lock can be gone.
        self._check()
        arrived = time.monotonic()
        receipt = Receipt(self._failures)
        with self._thread_turn:
            _wait_until(lambda: self._offer(content, metadata, receipt, arrived))
        return receipt

    async def _aqueue(self, content: bytes | str, *metadata: object) -> Receipt:
        import asyncio

        # While the feed has room, nothing else here lets other tasks run, or a cancellation arrive.
        await asyncio.sleep(0)
        arrived = time.monotonic()
        receipt = Receipt(self._failures)
        async with self._task_turns.setdefault(asyncio.get_running_loop(), asyncio.Lock()):
            await _await_until(lambda: self._offer(content, metadata, receipt, arrived))
        return receipt

    def _offer(self, content: bytes | str, metadata: tuple[object, ...], receipt: Receipt, arrived: float) -> bool:
        self._check()
        try:
            return self._native.offer(content, metadata_of(*metadata), receipt, time.monotonic() - arrived)
        except ConfigurationError as error:
            # In a feed, these arguments are data, and only this event is wrong.
            raise InputError(str(error)) from None

    def _is_open(self) -> bool:
        self._check()
        return self._native.is_open()

    def _check(self) -> None:
        if self._process != os.getpid():
            raise ConfigurationError("cannot use the feed: this process was forked from its owner; send from the parent")
        if self._error is not None:
            # The traceback of one exception would grow with each call.
            raise copy.copy(self._error)
        if self._is_closed:
            raise Error("cannot use the feed: it is closed; open a new one")

    def _begin_close(self, cause: BaseException | None) -> None:
        self._is_closed = True
        self._native.close()
        if cause is not None and not isinstance(cause, (Exception, SystemExit)):
            self._job.stop()

    def _raise_failures(self, cause: BaseException | None) -> None:
        # The log has the failures too. They replace no other exception, except one that can mean success.
        if cause is not None and not isinstance(cause, SystemExit):
            return
        if self._error is not None:
            raise self._error
        if self._failures.unchecked:
            failed = f"{self._failures.unchecked} failed, and their receipts were not checked"
            raise IncompleteError(f"cannot publish all events: {failed}; the last error: {self._failures.last}", self.report)

    def _watch(self) -> None:
        """Resolves the receipts and passes on the log, until the job has ended. It runs on a thread of its own."""
        try:
            with _jobs.Running(self._job, progress=False) as running:
                while (answers := self._native.answers(_jobs.STEP_MILLISECONDS)) is not None:
                    for receipt, failure in answers:
                        receipt._resolve(failure)
                    if running.has_ended(0):
                        self._native.close()
                _wait_until(running.has_ended)
            self._writer.warn_of_binary("properties of the feed")
            self.report = Published._parse(self._job.result()[0])
        except BaseException as error:  # noqa: BLE001 - the callers get it
            _jobs.logger.error("the feed has ended: %s", error)
            self._error = error
        finally:
            atexit.unregister(self.close)
            self._has_ended = True
