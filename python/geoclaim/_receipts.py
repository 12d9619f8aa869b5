"""The result of one event of a feed."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable, Generator
from concurrent.futures import Future
from typing import TYPE_CHECKING, Any

from ._jobs import logger

if TYPE_CHECKING:
    import asyncio


class Failures:
    """Logs the failed events of a feed, and counts those whose receipts no caller has checked."""

    def __init__(self) -> None:
        self.lock = threading.RLock()
        self.unchecked = 0
        self.last = ""

    def add(self, message: str) -> None:
        # The end of a feed fails thousands of events with the same words.
        if message != self.last:
            logger.warning("%s", message)
        self.last = message
        with self.lock:
            self.unchecked += 1


class Receipt(Future[None]):
    """Tells when an event is durable: call `result()`, or await it. Both raise the error of an event that has failed.

    It is a `concurrent.futures.Future`. A timeout or a cancelled wait does not cancel the event.
    """

    def __init__(self, failures: Failures) -> None:
        super().__init__()
        self.set_running_or_notify_cancel()
        self._failures = failures
        self._is_checked = False
        self._waits: dict[Callable[[Future[None]], object], asyncio.AbstractEventLoop] = {}

    def exception(self, timeout: float | None = None) -> BaseException | None:
        """Waits for the event, and returns its error, or None if it is durable."""
        error = super().exception(timeout)
        if error is not None:
            with self._failures.lock:
                if not self._is_checked:
                    self._failures.unchecked -= 1
                self._is_checked = True
        return error

    def result(self, timeout: float | None = None) -> None:
        """Waits until the store has the body, and the topic has acknowledged the envelope."""
        self.exception(timeout)
        super().result()

    def add_done_callback(self, fn: Callable[[Future[None]], object]) -> None:
        """Calls `fn` with the receipt when that has its result: on the thread of the feed, or at once."""
        # `asyncio.wait` takes a receipt for a future of its loop, and its callback is safe only there.
        if getattr(fn, "__module__", None) != "asyncio.tasks":
            super().add_done_callback(fn)
            return

        import asyncio

        self._waits[fn] = asyncio.get_running_loop()
        if self.done():
            self._end_waits()

    def remove_done_callback(self, fn: Callable[[Future[None]], object]) -> int:
        """Removes a callback of `asyncio.wait`, and returns the number of removed ones. Other callbacks stay."""
        return 0 if self._waits.pop(fn, None) is None else 1

    def __await__(self) -> Generator[Any]:
        import asyncio

        return asyncio.wrap_future(self).__await__()

    def _resolve(self, error: Exception | None) -> None:
        if error is None:
            self.set_result(None)
        else:
            self._failures.add(str(error))
            self.set_exception(error)
        self._end_waits()

    def _end_waits(self) -> None:
        for callback in list(self._waits):
            # Another thread can have taken the callback, and its loop can be closed.
            with contextlib.suppress(KeyError, RuntimeError):
                self._waits.pop(callback).call_soon_threadsafe(callback, self)
