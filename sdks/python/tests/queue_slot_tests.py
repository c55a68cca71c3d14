"""The order in which the tasks of queued calls send them."""

import asyncio

from callboard.callorder import CallOrder, QueueSlot
from callboard.protocol.callboard.gateway.v1.gateway_pb2 import InvokeRequest


async def a_new_call_does_not_overtake_one_that_was_just_released() -> None:
    order = CallOrder()
    deadline = order.loop.time() + 60
    queued = asyncio.Event()
    sent: list[str] = []

    async def call(name: str) -> None:
        slot = QueueSlot(order, InvokeRequest(request_id=name))
        queued.set()
        assert await slot.wait(deadline)
        sent.append(name)

    retried = QueueSlot(order, InvokeRequest(request_id="retried"))
    retried.refused(0.0)
    waiting = asyncio.create_task(call("waiting"))
    await queued.wait()
    retried.leave(answered=True)
    await call("new")
    await waiting
    assert sent == ["waiting", "new"]
