"""A fake node: a real gRPC server with scripted sessions and calls."""

import asyncio
import os
import socket
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import Any

import grpc.aio

from callboard import Actor, Host
from callboard.protocol.callboard.gateway.v1.gateway_pb2 import (
    GetStateRequest,
    GetStateResponse,
    InvokeRequest,
    InvokeResponse,
    InvokeStreamRequest,
    InvokeStreamResponse,
    SubscribeRequest,
    SubscribeResponse,
)
from callboard.protocol.callboard.gateway.v1.gateway_rpc import GatewayService
from callboard.protocol.callboard.host.v1.host_pb2 import (
    ConnectRequest,
    ConnectResponse,
    Drained,
    HostFrame,
    NodeFrame,
    Ping,
    Register,
    Registered,
    Turn,
    TurnResult,
    TurnRun,
    Welcome,
)
from callboard.protocol.callboard.host.v1.host_rpc import HostService
from callboard.protocol.callboard.type.v1.type_pb2 import ActorId, CallError, Payload
from callboard.rpc import Rpc

Answer = Callable[[InvokeRequest], Awaitable[InvokeResponse | CallError]]

_HELD = socket.socket()
_HELD.bind(("127.0.0.1", 0))
#: An address that refuses connections: this process holds its port, and does not listen.
NOBODY = f"127.0.0.1:{_HELD.getsockname()[1]}"

#: Frames that may arrive at any time. A host sends `alive` when a turn had to wait.
_ASIDE = ("credit", "alive")


async def echo(request: InvokeRequest) -> InvokeResponse:
    """Replies with the call's argument."""
    return InvokeResponse(payload=request.payload, request_id=request.request_id, durable=True)


def add_method(server: grpc.aio.Server, rpc: Rpc[Any, Any], kind: Any, handle: Any) -> None:
    """Serves a method. `kind` is a function such as `grpc.unary_unary_rpc_method_handler`."""
    _, service, method = rpc.path.split("/")
    handlers = {method: kind(handle, rpc.request.FromString, rpc.reply.SerializeToString)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(service, handlers)])


def new_server() -> grpc.aio.Server:
    """Creates a server without SO_REUSEPORT, with which port 0 may pick another server's port."""
    return grpc.aio.server(options=[("grpc.so_reuseport", 0)])


@asynccontextmanager
async def scripted_server(methods: dict[Rpc[Any, Any], Any]) -> AsyncIterator[str]:
    """Serves each method with an async generator, and yields the address. On the wire, a unary
    call is a stream of one message.
    """
    server = new_server()
    for rpc, handle in methods.items():
        add_method(server, rpc, grpc.unary_stream_rpc_method_handler, handle)
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        yield f"127.0.0.1:{port}"
    finally:
        await server.stop(None)


class FakeSession:
    """One host session, from the node's side."""

    def __init__(self, context: Any) -> None:
        self.context = context
        self.frames: asyncio.Queue[HostFrame | None] = asyncio.Queue()
        self.outgoing: asyncio.Queue[ConnectResponse | None] = asyncio.Queue()
        self.messages = 0
        self._next_turn = 1
        self._batch: list[NodeFrame] = []

    async def next(self, kind: str) -> HostFrame:
        """Returns the next frame, which must be of this kind."""
        frame = await self._frame(kind)
        assert frame is not None, f"the host closed the stream instead of sending {kind}"
        assert frame.WhichOneof("frame") == kind, frame
        return frame

    async def closed(self) -> None:
        """Waits until the host closes its side of the stream. Fails on an unexpected frame."""
        assert await self._frame("") is None

    async def _frame(self, wanted: str) -> HostFrame | None:
        while (frame := await self.frames.get()) is not None:
            kind = frame.WhichOneof("frame")
            if kind == wanted or kind not in _ASIDE:
                break
        return frame

    async def heard(self) -> None:
        """Waits until the host has read all frames sent so far."""
        self.send(NodeFrame(ping=Ping(nonce=5)))
        assert (await self.next("pong")).pong.nonce == 5

    def send(self, *frames: NodeFrame) -> None:
        """Sends these frames in one message."""
        self.outgoing.put_nowait(ConnectResponse(frames=frames))

    async def welcome(self, **fields: Any) -> Register:
        """Performs the handshake up to Registered, and returns the registration."""
        await self.next("hello")
        self.send(NodeFrame(welcome=Welcome(session_id=1, protocol_major=1, **fields)))
        register = (await self.next("register")).register
        registered = Registered(register_id=register.register_id, view_version=1)
        self.send(NodeFrame(registered=registered))
        return register

    def run(
        self,
        actor_type: str,
        key: str,
        *turns: tuple[str, bytes],
        state: Payload | None = None,
        timeout_ms: int = 30_000,
    ) -> list[int]:
        """Sends turns with JSON arguments as one run, and returns their ids.

        The runs of one loop iteration share a message.
        """
        run = TurnRun(actor=ActorId(system="default", type=actor_type, key=key), epoch=7)
        if state is not None:
            run.state_full.CopyFrom(state)
        ids: list[int] = []
        for action, argument in turns:
            turn = Turn(
                turn_id=self._next_turn,
                action=action,
                request_id=f"request-{self._next_turn}",
                attempt=1,
                timeout_ms=timeout_ms,
                revision=len(ids) + 1,
            )
            if argument:
                turn.payload.content_type = "application/json"
                turn.payload.data = argument
            run.turns.append(turn)
            ids.append(self._next_turn)
            self._next_turn += 1
        self._batch.append(NodeFrame(run=run))
        if len(self._batch) == 1:
            asyncio.get_running_loop().call_soon(self._flush)
        return ids

    def _flush(self) -> None:
        batch, self._batch = self._batch, []
        self.send(*batch)

    async def result(self) -> TurnResult:
        """The next frame, which must be a result."""
        return (await self.next("result")).result

    async def finish_drain(self) -> None:
        """Waits for the host's Drain, confirms it, and ends the stream after the host has."""
        await self.next("drain")
        self.send(NodeFrame(drained=Drained()))
        await self.closed()
        self.end()

    def end(self) -> None:
        """Ends the node's side of the stream."""
        self.outgoing.put_nowait(None)


class FakeNode:
    """Passes host sessions to the test, and responds to calls as the test specifies."""

    def __init__(self, credentials: grpc.ServerCredentials | None = None) -> None:
        self._credentials = credentials
        #: The accepted tokens. None disables authentication.
        self.token: str | None = None
        #: The token and certificate name of each RPC's caller.
        self.callers: list[tuple[str, str]] = []
        #: The rejected tokens.
        self.refused: asyncio.Queue[str] = asyncio.Queue()
        #: Set this event to end the open call streams, as a node does when their token expires.
        self.expired = asyncio.Event()
        self.sessions: asyncio.Queue[FakeSession] = asyncio.Queue()
        self.answer: Answer = echo
        self.stream_messages: list[int] = []
        self.cancels: list[int] = []
        self.routes_wanted = False
        #: The response to a request for routes or for the identity. None ignores such requests.
        self.routing: InvokeStreamResponse | None = None
        #: The responses for each subscription, and whether it stays open afterwards.
        self.said: list[SubscribeResponse] = []
        self.holds = False
        #: The resume tokens of the subscriptions so far.
        self.resumed: list[str] = []
        self.port = 0
        self._server = new_server()

    @property
    def address(self) -> str:
        """host:port."""
        return f"127.0.0.1:{self.port}"

    async def __aenter__(self) -> FakeNode:
        for rpc, kind, handle in (
            (HostService.CONNECT, grpc.stream_stream_rpc_method_handler, self._connect),
            (GatewayService.INVOKE, grpc.unary_unary_rpc_method_handler, self._invoke),
            (GatewayService.GET_STATE, grpc.unary_unary_rpc_method_handler, self._get_state),
            (GatewayService.INVOKE_STREAM, grpc.stream_stream_rpc_method_handler, self._stream),
            (GatewayService.SUBSCRIBE, grpc.unary_stream_rpc_method_handler, self._subscribe),
        ):
            add_method(self._server, rpc, kind, handle)
        if self._credentials is None:
            self.port = self._server.add_insecure_port(self.address)
        else:
            self.port = self._server.add_secure_port(self.address, self._credentials)
        await self._server.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._server.stop(None)

    async def accept(self, **fields: Any) -> FakeSession:
        """Returns the next session after its handshake. `fields` are those of the Welcome."""
        session = await self.sessions.get()
        await session.welcome(**fields)
        return session

    @asynccontextmanager
    async def program(
        self, *arguments: object, **options: Any
    ) -> AsyncIterator[asyncio.subprocess.Process]:
        """Runs a Python program against this node, and kills it when the block exits."""
        environment = {**os.environ, "CALLBOARD_SERVER": self.address}
        process = await asyncio.create_subprocess_exec(
            sys.executable, *map(str, arguments), env=environment, **options
        )
        try:
            yield process
        finally:
            if process.returncode is None:
                process.kill()
                await process.wait()

    async def _admit(self, context: Any) -> str:
        """Returns the caller's token. Aborts the RPC if the token is not accepted."""
        token = dict(context.invocation_metadata()).get("authorization", "")
        names = context.auth_context().get("x509_common_name", [b""])
        self.callers.append((token, names[0].decode()))
        if not self._takes(token):
            self.refused.put_nowait(token)
            await context.abort(grpc.StatusCode.UNAUTHENTICATED, "this key is not known")
        return str(token)

    def _takes(self, token: str) -> bool:
        return self.token is None or token == f"Bearer {self.token}"

    async def _connect(self, requests: AsyncIterator[ConnectRequest], context: Any) -> None:
        await self._admit(context)
        session = FakeSession(context)

        async def read() -> None:
            async for request in requests:
                session.messages += 1
                for frame in request.frames:
                    session.frames.put_nowait(frame)
            session.frames.put_nowait(None)

        reader = asyncio.create_task(read())
        self.sessions.put_nowait(session)
        try:
            while (response := await session.outgoing.get()) is not None:
                await context.write(response)
        finally:
            reader.cancel()

    async def _invoke(self, request: InvokeRequest, context: Any) -> InvokeResponse:
        await self._admit(context)
        outcome = await self.answer(request)
        if isinstance(outcome, CallError):
            await context.abort(_STATUS[outcome.code], outcome.message)
            raise AssertionError("abort raises")
        return outcome

    async def _get_state(self, request: GetStateRequest, context: Any) -> GetStateResponse:
        await self._admit(context)
        name = f'{{"names":["{request.actor.type}"]}}'
        return GetStateResponse(state=json_payload(name), revision=3)

    async def _subscribe(self, request: SubscribeRequest, context: Any) -> None:
        await self._admit(context)
        self.resumed.append(request.resume_token)
        for item in self.said:
            await context.write(item)
        if self.holds:
            await asyncio.Event().wait()

    async def _stream(self, requests: AsyncIterator[InvokeStreamRequest], context: Any) -> None:
        # Read the first message before authenticating. If the stream ended while the client was
        # writing, the client could get gRPC's INTERNAL instead of the authentication error.
        messages = aiter(requests)
        first = await anext(messages, None)
        token = await self._admit(context)
        tasks: dict[int, asyncio.Task[None]] = {}
        writing = asyncio.Lock()

        async def write(response: InvokeStreamResponse) -> None:
            async with writing:
                await context.write(response)

        async def one(stream_id: int, request: InvokeRequest) -> None:
            if self._takes(token):
                outcome = await self.answer(request)
            else:
                outcome = CallError(code=16, reason="UNAUTHENTICATED", message="it has expired")
            response = InvokeStreamResponse()
            reply = response.replies.add(stream_id=stream_id)
            if isinstance(outcome, CallError):
                reply.error.CopyFrom(outcome)
            else:
                reply.response.CopyFrom(outcome)
            # A cancelled call must not release the lock while gRPC is still writing.
            await asyncio.shield(write(response))

        async def read() -> None:
            message = first
            while message is not None:
                self.stream_messages.append(len(message.calls))
                self.cancels += message.cancels
                self.routes_wanted |= message.want_routes
                if self.routing is not None and (message.want_routes or message.want_identity):
                    await write(self.routing)
                for stream_id in message.cancels:
                    if stream_id in tasks:
                        tasks[stream_id].cancel()
                for call in message.calls:
                    tasks[call.stream_id] = asyncio.create_task(one(call.stream_id, call.call))
                message = await anext(messages, None)

        reading, ending = asyncio.create_task(read()), asyncio.create_task(self.expired.wait())
        try:
            await asyncio.wait({reading, ending}, return_when=asyncio.FIRST_COMPLETED)
            # A client can read a reply and close before the write has returned here. If the
            # handler ends during a write, gRPC fails to send the status and the stream hangs.
            async with writing:
                if ending.done():
                    self.expired.clear()
                    await context.abort(grpc.StatusCode.UNAUTHENTICATED, "it has expired")
        finally:
            # Cancel the remaining tasks, or they would be logged during an unrelated test.
            for task in (reading, ending, *tasks.values()):
                task.cancel()


@asynccontextmanager
async def hosted(*actors: type[Actor[Any, Any]], **fields: Any) -> AsyncIterator[FakeSession]:
    """Connects a host to a fake node, and yields its session after the handshake."""
    async with FakeNode() as node, Host(*actors, server=node.address):
        session = await node.accept(**fields)
        yield session
        session.end()


_STATUS = {code.value[0]: code for code in grpc.StatusCode}


def json_payload(text: str) -> Payload:
    """Encodes a value as a JSON payload."""
    return Payload(content_type="application/json", data=text.encode())
