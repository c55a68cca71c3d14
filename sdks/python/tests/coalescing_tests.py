"""Tests for merging a host's results into few messages."""

import asyncio
import math

import pytest

from callboard import coalescing
from callboard.channel import SendBuffer
from callboard.protocol.callboard.host.v1.host_pb2 import ConnectRequest


@pytest.mark.parametrize(
    ("frame_bytes", "seconds", "largest"),
    [(10, math.inf, coalescing.HELD_FRAMES_MAX), (100_000, math.inf, 10), (10, 0, 1)],
)
async def a_backlog_is_sent_in_order_in_bounded_batches(
    frame_bytes: int, seconds: float, largest: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(coalescing, "HELD_SECONDS_MAX", seconds)
    buffer, coalescer = SendBuffer(ConnectRequest), coalescing.Coalescer()
    batches: list[list[int]] = []

    async def write(batch: ConnectRequest) -> None:
        batches.append([frame.result.turn_id for frame in batch.frames])

    pump = asyncio.create_task(buffer.pump(write, coalescer.hold))
    for turn_id in range(300):
        coalescer.frames += 1
        buffer.batch(frame_bytes).frames.add().result.turn_id = turn_id
        await asyncio.sleep(0)
    buffer.close()
    await pump
    assert [turn_id for batch in batches for turn_id in batch] == list(range(300))
    assert max(map(len, batches)) == largest
