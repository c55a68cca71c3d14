"""The interface and errors of a client's transports, and the transport with one RPC per call.

Any node accepts any call. A client uses one node until it fails, and then moves to the next.
"""

import asyncio
import random
import re
from collections.abc import Sequence
from typing import Any, Protocol

import grpc.aio

from .connectionconfig import ConnectionConfig
from .errors import CallError, Code, Retry
from .pin import Pin
from .protocol.callboard.gateway.v1.gateway_pb2 import InvokeRequest, InvokeResponse
from .protocol.callboard.gateway.v1.gateway_rpc import GatewayService
from .rpcstatus import call_error

#: The tolerance for timing differences: the node may see a deadline expire up to this many seconds
#: before the client does.
CLOCK_SKEW_SECONDS = 0.1


class Transport(Protocol):
    """Sends one attempt of a call. Owned by one client and used on one event loop."""

    async def invoke(
        self, request: InvokeRequest, deadline: float, pin: Pin | None = None
    ) -> InvokeResponse:
        """Returns the response. Raises `CallError` on failure or at `deadline` (loop time).

        The actor's `pin` must not be blocked. Unordered calls have no pin, and are not routed.
        """

    async def close(self) -> None:
        """Closes the connections. Calls in flight fail."""


def deadline_exceeded(last: CallError | None = None) -> CallError:
    """Returns the error for a call whose deadline has passed."""
    detail = f"; the last attempt failed: {last}" if last is not None else ""
    return CallError(
        Code.DEADLINE_EXCEEDED,
        "DEADLINE_EXCEEDED",
        "no reply within the timeout; the action may have run, "
        f"retry only with the same idempotency key{detail}",
        retry=Retry.SAME_ID,
    )


def connection_lost(why: str) -> CallError:
    """Returns the error for a call whose connection broke before the reply."""
    return CallError(Code.UNAVAILABLE, "CONNECTION_LOST", why, retry=Retry.SAME_ID)


def client_closed() -> CallError:
    """Returns the error for a call in flight when its client is closed."""
    return CallError(Code.CANCELLED, "CANCELLED", "the client was closed")


#: Matches the claim of an error message that a call had no effect.
_NOT_RUN = re.compile(r"\b([Tt])h(?:e|is) (?:call|action) (?:was|did) not (?:run|sent)")


def note_possible_run(error: CallError) -> None:
    """Corrects the error of a call of which an earlier attempt may have run. The node knows only of
    the last attempt.
    """
    text, claims = _NOT_RUN.subn(r"\1he last attempt was refused", error.message)
    if not error.from_actor and (claims or error.retry == Retry.SAFE):
        advice = "an earlier attempt may have run, retry only with the same idempotency key"
        error.message = f"{text.rstrip('.')}; {advice}" if text else advice
        error.args = (f"{error.reason}: {error.message}",)
    if error.retry == Retry.SAFE:
        error.retry = Retry.SAME_ID


#: The reasons of errors that did not come from a node. gRPC reports UNAVAILABLE for a unary call
#: without a connection.
NO_ANSWER = frozenset({"CONNECTION_LOST", "UNAVAILABLE"})

#: The reasons of errors that are specific to one node, and trigger failover.
_FAILOVER_REASONS = NO_ANSWER | {"LEASE_LOST", "NOT_OWNER", "SHUTTING_DOWN", "STORE_UNAVAILABLE"}


def is_node_failure(error: CallError) -> bool:
    """Returns whether the error is specific to the node that returned it."""
    return error.reason in _FAILOVER_REASONS and not error.from_actor


def is_unauthenticated(error: CallError) -> bool:
    """Returns whether the node rejected the caller's credentials."""
    return error.reason == "UNAUTHENTICATED" and not error.from_actor


class Nodes:
    """A client's node addresses and its current node. The initial node is chosen at random to
    spread the load.
    """

    def __init__(self, addresses: Sequence[str]) -> None:
        self._addresses = addresses
        self._current = random.randrange(len(addresses))

    @property
    def address(self) -> str:
        """The node in use."""
        return self._addresses[self._current]

    @property
    def many(self) -> bool:
        """True if there is another node to fail over to."""
        return len(self._addresses) > 1

    def failed(self, address: str, error: CallError) -> None:
        """Moves to the next node if `error`, which came from `address`, is specific to
        that node.
        """
        # Many calls fail together when a node stops. Only the first failure switches to the next
        # node.
        if is_node_failure(error) and address == self.address:
            self._current = (self._current + 1) % len(self._addresses)


class UnaryTransport:
    """Sends each call as a separate RPC."""

    def __init__(self, nodes: Nodes, access: ConnectionConfig) -> None:
        self._nodes = nodes
        self._access = access
        self._channels: dict[str, grpc.aio.Channel] = {}

    async def invoke(
        self, request: InvokeRequest, deadline: float, pin: Pin | None = None
    ) -> InvokeResponse:
        remaining = max(0.0, deadline - asyncio.get_running_loop().time())
        response: InvokeResponse = await self.call(GatewayService.INVOKE, request, remaining)
        return response

    async def call(self, rpc: Any, request: Any, timeout: float) -> Any:
        """Makes one attempt of a unary RPC on the current node. Raises `CallError`."""
        metadata = self._access.metadata()
        address, channel = self._channel()
        loop = asyncio.get_running_loop()
        deadline = loop.time() + timeout
        try:
            return await rpc.unary(channel)(request, timeout=timeout, metadata=metadata)
        except grpc.aio.AioRpcError as error:
            facts = call_error(error, getattr(request, "request_id", ""))
            self._nodes.failed(address, facts)
            # The gRPC library of the client or the node may detect the timeout first. Its error
            # does not say whether a retry is safe, so raise the SDK's timeout error instead.
            late = loop.time() >= deadline - CLOCK_SKEW_SECONDS
            bare = facts.reason == "DEADLINE_EXCEEDED" and facts.retry == Retry.NEVER
            if bare or (late and facts.reason == "CANCELLED"):
                raise deadline_exceeded() from None
            raise facts from None

    def stream(self, rpc: Any, request: Any, timeout: float | None = None) -> ServerStream:
        """Opens a server-streaming RPC on the current node."""
        metadata = self._access.metadata()
        address, channel = self._channel()
        call = rpc.server_stream(channel)(request, timeout=timeout, metadata=metadata)
        return ServerStream(self._nodes, address, call, self._access.renews)

    def _channel(self) -> tuple[str, grpc.aio.Channel]:
        address = self._nodes.address
        channel = self._channels.get(address)
        if channel is None:
            channel = self._access.open(address, failover=self._nodes.many)
            self._channels[address] = channel
        return address, channel

    async def close(self) -> None:
        for channel in self._channels.values():
            await channel.close()


class ServerStream:
    """The response stream of a server-streaming RPC."""

    def __init__(self, nodes: Nodes, address: str, call: Any, renews: bool) -> None:
        self._nodes = nodes
        self._address = address
        self._call = call
        self._renews = renews
        self._accepted = False
        self._ended = False

    async def read(self) -> Any:
        """Returns the next message, or None if either side ended the stream. Raises `CallError` if
        the stream breaks.
        """
        try:
            item = await self._call.read()
        except grpc.aio.AioRpcError as error:
            facts = call_error(error)
            self._nodes.failed(self._address, facts)
            if self._accepted and self._renews and is_unauthenticated(facts):
                raise connection_lost(f"the token has expired or was revoked: {facts}") from None
            raise facts from None
        except asyncio.CancelledError:
            if self._ended:
                return None
            raise
        if item is None:  # gRPC returns None for bytes that it cannot decode
            raise connection_lost("the node sent a message that cannot be decoded")
        self._accepted = True
        return None if item is grpc.aio.EOF else item

    def cancel(self) -> None:
        """Cancels the stream. A pending `read` returns None."""
        self._ended = True
        self._call.cancel()
