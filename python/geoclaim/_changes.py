"""The iterator over the batches of a group, for `for` and `async for`."""

from __future__ import annotations

import time
from collections.abc import Callable, Generator
from typing import TYPE_CHECKING, Any

from . import _jobs, _native
from ._errors import IncompleteError
from ._features import Batch
from ._reports import Consumed

if TYPE_CHECKING:
    import asyncio


def _steps(job: _native.Job, changes: _native.Changes) -> Generator[Batch | None, int]:
    """Takes the milliseconds that each step may wait, and gives a batch or None. Its end stops the job."""
    with _jobs.Running(job, progress=False) as running:
        patience = yield None
        while not running.has_ended(0):
            content = changes.take(patience)
            if content is None:
                patience = yield None
                continue
            batch = Batch(*content[:3], changes, *content[3:])
            try:
                patience = yield batch
            finally:
                batch._expire()
    report, gap, _ = job.result()
    if gap is not None:
        raise IncompleteError(gap, Consumed._parse(report))


class Changes(Generator[Batch]):
    """The batches of a group. Made by `Connection.changes`.

    It joins the group at its first step, and leaves it when it is closed or dropped. `with` and `async with` close it.
    Cancelling an asynchronous wait loses no batch, and the iterator can go on.
    """

    def __init__(self, group: str | None, start: Callable[[], tuple[_native.Job, _native.Changes]]) -> None:
        # `begin` must not refer to the iterator, which leaves its group when its last reference is dropped.
        jobs: list[_native.Job] = []

        def begin() -> Generator[Batch | None, int]:
            job, changes = start()
            jobs.append(job)
            steps = _steps(job, changes)
            next(steps)
            return steps

        self._group = group
        self._jobs = jobs
        self._begin = begin
        self._beginning: asyncio.Future[Generator[Batch | None, int]] | None = None
        self._steps: Generator[Batch | None, int] | None = None
        self._is_closed = False

    def __repr__(self) -> str:
        return f"<geoclaim.Changes of the group {self._group!r}>"

    @property
    def gap(self) -> str | None:
        """Why your features can differ from the published ones, and what to do; None while no cause is known.

        Any thread or task can read it while the loop waits. After the loop, it keeps its last value.
        """
        return self._jobs[-1].gap() if self._jobs else None

    def send(self, value: None) -> Batch:
        """Waits for the next batch, as `next` does."""
        try:
            while not self._is_closed:
                self._steps = self._steps or self._begin()
                batch = self._steps.send(_jobs.STEP_MILLISECONDS)
                if batch is not None:
                    return batch
        except BaseException:
            self.close()
            raise
        raise StopIteration

    def throw(self, typ: Any, val: Any = None, tb: Any = None) -> Batch:
        """Closes the iterator, and raises an exception."""
        self.close()
        raise typ if val is None else val if isinstance(val, BaseException) else typ(val)

    def close(self) -> None:
        """Stores the commits, and leaves the group."""
        if self._steps is not None:
            self._steps.close()
        self._is_closed, self._beginning = True, None

    def __enter__(self) -> Changes:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __aiter__(self) -> Changes:
        return self

    async def __anext__(self) -> Batch:
        import asyncio

        try:
            if self._steps is None and not self._is_closed:
                # The start reads the areas, which can be a large file.
                self._beginning = self._beginning or asyncio.get_running_loop().run_in_executor(None, self._begin)
                self._steps = await asyncio.shield(self._beginning)
            began = time.monotonic()
            while self._steps is not None and not self._is_closed:
                # A waiting thread could not be cancelled. The pauses are short while batches follow each other.
                await asyncio.sleep(min((time.monotonic() - began) / 4, _jobs.STEP_MILLISECONDS / 1000))
                batch = self._steps.send(0)
                if batch is not None:
                    return batch
        except StopIteration:
            pass
        finally:
            # Otherwise the traceback of a cancelled task would keep the iterator in its group.
            del self
        raise StopAsyncIteration

    async def aclose(self) -> None:
        """Does what `close` does, without blocking the event loop."""
        import asyncio

        steps, beginning = self._steps, self._beginning
        self._steps, self._beginning, self._is_closed = None, None, True
        if steps is None and beginning is not None:
            await asyncio.wait([beginning])
            steps = None if beginning.exception() else beginning.result()
        if steps is not None:
            await asyncio.get_running_loop().run_in_executor(None, steps.close)

    async def __aenter__(self) -> Changes:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()
