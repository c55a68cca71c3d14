"""Writes one part of a resumable stream, following docs/stream-protocol.md."""

import asyncio
import math
import uuid
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

from . import jsonvalue
from .backoff import Backoff
from .errors import CallError, Retry
from .sideeffects import too_large

#: Sends the argument of `write`, and returns whether the stream is stopped.
Send = Callable[[bytes], Awaitable[bool]]

VALUE_BYTES_MAX = 128 * 1024
BATCH_BYTES_MAX = 192 * 1024
QUEUE_BYTES_MAX = 1024 * 1024
BATCH_SECONDS = 0.1
#: The interval of the empty writes through which `wait_stopped` learns of a stop.
PROBE_SECONDS = 1.0
REPEATS_MAX = 5


class StreamWriter:
    """Writes JSON values to a stream. Use it with `async with`, or in a plain function with `with`.

    If the block raises an exception, the values that were not sent yet are dropped.
    """

    def __init__(self, send: Send, part: str, loop: asyncio.AbstractEventLoop) -> None:
        #: True once a caller has stopped the stream. Further values are dropped.
        self.stopped = False
        self._send = send
        self._loop = loop
        self._header = jsonvalue.dumps({"part": part, "writer": uuid.uuid4().hex})[:-1]
        self._sequence = 0
        self._queue: deque[bytes] = deque()
        self._queued_bytes = 0
        self._stop_waiters = 0
        self._is_closed = False
        self._error: BaseException | None = None
        #: Only this task sends, so a cancelled caller cannot leave a gap in the sequence.
        self._sender: asyncio.Task[None] | None = None
        self._has_work = asyncio.Event()
        self._progress = asyncio.Event()

    async def __aenter__(self) -> StreamWriter:
        await self._open()
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is None:
            await self.close()
        else:
            self._discard()

    def __enter__(self) -> BlockingStreamWriter:
        blocking = BlockingStreamWriter(self, self._loop)
        blocking._wait(self.__aenter__())
        return blocking

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        BlockingStreamWriter(self, self._loop)._wait(self.__aexit__(kind))

    async def write(self, value: object) -> None:
        """Queues a value. Waits while too much is queued, and raises the `CallError` of an earlier
        batch.
        """
        await self._open()
        if self._is_closed:
            raise RuntimeError("the stream writer is closed; write inside its turn or step")
        if self.stopped:
            await asyncio.sleep(0)  # A loop that ignores the stop must not stall the host.
            return
        data = jsonvalue.dumps(value)
        if len(data) > VALUE_BYTES_MAX:
            raise too_large("PAYLOAD_TOO_LARGE", "stream value", len(data), VALUE_BYTES_MAX)
        self._queue.append(data)
        self._queued_bytes += len(data) + 1
        if len(self._queue) == 1 or self._queued_bytes >= BATCH_BYTES_MAX:
            self._has_work.set()
        await self._until(lambda: self._queued_bytes <= QUEUE_BYTES_MAX)

    async def wait_stopped(self) -> None:
        """Returns when the stream is stopped. Notices that within a second, even if nothing is
        written. Run it beside work that a stop should cancel.
        """
        await self._open()
        self._stop_waiters += 1
        self._has_work.set()
        try:
            await self._until(lambda: self.stopped)
        finally:
            self._stop_waiters -= 1

    async def close(self) -> None:
        """Sends the queued values, and waits until they are durable. It does not end the stream."""
        if self._is_closed:
            return
        sender = self._start()
        self._is_closed = True
        self._has_work.set()
        try:
            await self._until(sender.done)
        finally:
            sender.cancel()

    def _discard(self, error: BaseException | None = None) -> None:
        """Drops the queued values. With `error`, the next use of the writer raises it."""
        self._is_closed |= error is None
        self._error = self._error or error or RuntimeError("the stream writer is closed")
        if self._sender is not None:
            self._sender.cancel()
        self._progress.set()

    def _start(self) -> asyncio.Task[None]:
        if self._sender is None:
            self._sender = self._loop.create_task(self._run())
            self._sender.add_done_callback(lambda _: self._progress.set())
        return self._sender

    async def _open(self) -> None:
        self._start()
        await self._until(lambda: self._sequence > 0)

    async def _until(self, condition: Callable[[], bool]) -> None:
        while self._error is None and not condition():
            self._progress.clear()
            await self._progress.wait()
        if self._error is not None:
            raise self._error

    async def _run(self) -> None:
        if self._error is not None:
            return
        try:
            await self._send_batch()
            sent_at = self._loop.time()
            values_sent_at = -math.inf
            while not self.stopped and (self._queue or not self._is_closed):
                is_urgent = self._is_closed or self._queued_bytes >= BATCH_BYTES_MAX
                if not self._queue:
                    due = sent_at + PROBE_SECONDS if self._stop_waiters else math.inf
                else:
                    due = 0.0 if is_urgent else values_sent_at + BATCH_SECONDS
                if due > self._loop.time():
                    await self._wait_for_work(due)
                    continue
                sent_at = self._loop.time()
                if self._queue:
                    values_sent_at = sent_at
                await self._send_batch()
        except Exception as error:
            self._error = self._error or error
        self._queue.clear()
        self._queued_bytes = 0

    async def _wait_for_work(self, deadline: float) -> None:
        self._has_work.clear()
        timer = None if deadline == math.inf else self._loop.call_at(deadline, self._has_work.set)
        await self._has_work.wait()
        if timer is not None:
            timer.cancel()

    async def _send_batch(self) -> None:
        batch: list[bytes] = []
        size = 1
        while self._queue and size + len(self._queue[0]) + 1 <= BATCH_BYTES_MAX:
            batch.append(self._queue.popleft())
            size += len(batch[-1]) + 1
        self._queued_bytes -= size - 1
        values = b",".join(batch)
        argument = b'%b,"sequence":%d,"values":[%b]}' % (self._header, self._sequence, values)
        self.stopped = await self._send_with_retries(argument)
        self._sequence += 1
        self._progress.set()

    async def _send_with_retries(self, argument: bytes) -> bool:
        backoff = Backoff(first=BATCH_SECONDS)
        for _ in range(REPEATS_MAX):
            try:
                return await self._send(argument)
            except CallError as error:
                is_retryable = error.retry in (Retry.SAFE, Retry.SAME_ID)
                if not is_retryable or error.reason == "STREAM_INTERRUPTED":
                    raise
                await asyncio.sleep(max(backoff.next(), error.retry_after))
        return await self._send(argument)


class BlockingStreamWriter:
    """The writer of a plain action or step, which runs in a thread."""

    def __init__(self, writer: StreamWriter, loop: asyncio.AbstractEventLoop) -> None:
        self._writer = writer
        self._loop = loop

    @property
    def stopped(self) -> bool:
        """True once a caller has stopped the stream."""
        return self._writer.stopped

    def write(self, value: object) -> None:
        """Queues a value, like `StreamWriter.write`."""
        self._wait(self._writer.write(value))

    def _wait(self, work: Coroutine[Any, Any, object]) -> None:
        try:
            asyncio.get_running_loop()
        except RuntimeError:
            asyncio.run_coroutine_threadsafe(work, self._loop).result()
        else:
            work.close()
            raise RuntimeError("an async function must open a stream writer with `async with`")
