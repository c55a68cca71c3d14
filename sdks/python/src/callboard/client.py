"""The client, which calls actors with request ids, deadlines and safe retries."""

import time
from collections.abc import (
    AsyncGenerator,
    Awaitable,
    Iterable,
)
from contextlib import aclosing
from dataclasses import dataclass
from types import TracebackType
from typing import TYPE_CHECKING, Any, Generic, Literal, TypeVar, Unpack, overload

import grpc
from google.protobuf import json_format

from . import environment, jsontext
from .actionstream import read_action
from .actortools import ActorTools
from .callorder import CallOrder, QueueSlot
from .channel import check_fork
from .clientqueries import ClientQueries
from .codec import any_value, fill_payload, message_payload, struct_value
from .connectionconfig import ConnectionConfig, Token
from .currentturn import reject_self_call
from .deadletters import DeadLetters
from .definition import ActionDef, ActorDef
from .errors import CallError
from .ids import ActorId
from .insight import Insight
from .livestreams import LiveStreams
from .pem import FilePath
from .protocol.callboard.gateway.v1.gateway_pb2 import (
    GetStateRequest,
    GetStateResponse,
    InvokeMode,
    InvokeRequest,
    InvokeResponse,
    PublishRequest,
    SpawnRequest,
    SpawnResponse,
    SubscribeRequest,
)
from .protocol.callboard.gateway.v1.gateway_rpc import GatewayService
from .queries import ActorType, resolve
from .ref import (
    CALL_OPTIONS,
    SEND_OPTIONS,
    Accepted,
    Call,
    CallOptions,
    JsonRef,
    SendOptions,
    json_action,
    read_reply,
    report_reply_metadata,
    request_id,
)
from .retries import AGAIN, GRACE_SECONDS, SAFE, age, retried
from .runningturn import timeout_millis
from .schedules import Schedules
from .sideeffects import check_size, fill_target, later
from .streamtransport import StreamTransport
from .subscription import Published, Subscription
from .telemetry import with_active_trace
from .transport import Nodes, ServerStream, Transport, UnaryTransport

if TYPE_CHECKING:
    from .actor import Actor

S = TypeVar("S")
Req = TypeVar("Req")
Rep = TypeVar("Rep")

DEFAULT_TIMEOUT = 30.0


@dataclass(frozen=True, slots=True)
class Stored(Generic[S]):
    """The committed state of an actor."""

    #: The state, or None if the actor has no stored state.
    state: S | None
    revision: int
    tags: dict[str, str]


class Client(Insight, ClientQueries):
    """Calls the actors of one system. Use it as `async with Client() as client`, on one event loop.

    Calls share their streams unless `transport` is "unary". If the connection breaks or the node
    reports that a retry is safe, the client retries with the same request id until the call's
    timeout. `server` is one address or several; with several, the client fails over to the next
    node.

    In a cluster, the client sends calls directly to the nodes that own the actors. With
    `routing=False` or CALLBOARD_ROUTING=off, it connects only to `server`.

    `ca`, `cert` and `cert_key` are PEM files for TLS. `token` is an API key, a JWT, or a function
    that returns a token.
    """

    def __init__(
        self,
        server: str | Iterable[str] | None = None,
        *,
        system: str = "default",
        transport: Literal["stream", "unary"] = "stream",
        routing: bool | None = None,
        timeout: float = DEFAULT_TIMEOUT,
        credentials: grpc.ChannelCredentials | None = None,
        ca: FilePath | None = None,
        cert: FilePath | None = None,
        cert_key: FilePath | None = None,
        token: Token | None = None,
    ) -> None:
        self._access = ConnectionConfig(
            server, credentials=credentials, ca=ca, cert=cert, cert_key=cert_key, token=token
        )
        self._nodes = Nodes(self._access.addresses)
        self._system = system
        self._timeout = timeout
        self._kind = transport
        if routing is None:
            routing = environment.on_or_off("CALLBOARD_ROUTING", default=True)
        self._routing = routing
        self._transport: Transport | None = None
        self._queries: UnaryTransport | None = None
        self._order: CallOrder | None = None
        self._live: LiveStreams | None = None
        self._closed = False
        #: Manages schedules.
        self.schedules = Schedules(self._unary, system)
        #: Manages actors: list, inspect, checkpoint, deactivate, delete, and read history.
        self.actors = ActorTools(self._unary, system, self._reject_self_call)
        #: Manages dead letters: effects that could not be delivered.
        self.dead_letters = DeadLetters(self._unary, system)

    async def __aenter__(self) -> Client:
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        await self.close()

    async def close(self) -> None:
        """Closes the client. Calls in flight fail with CANCELLED."""
        self._closed = True
        await self.disconnect()

    async def disconnect(self) -> None:
        """Closes the connection; the next call reconnects. Calls in flight fail with CANCELLED."""
        transport, self._transport = self._transport, None
        queries, self._queries = self._queries, None
        order, self._order = self._order, None
        live, self._live = self._live, None
        if live is not None:
            live.close()
        if order is not None:
            order.close()
        if transport is not None:
            await transport.close()
        if queries is not None:
            await queries.close()

    def actor_id(self, actor_type: str, key: str) -> ActorId:
        """Returns the id of an actor in this client's system."""
        return ActorId(actor_type, key, self._system)

    def ref(self, actor_type: str, key: str = "") -> JsonRef:
        """Returns an untyped reference to an actor. Omit the key for a pool."""
        return JsonRef(self, actor_type, key)

    def call(
        self,
        actor_type: str,
        key: str,
        action: str,
        argument: Any = None,
        **options: Unpack[CallOptions],
    ) -> Call[Any]:
        """Calls an action by name with a JSON argument. Await the result. Raises `CallError`."""
        return self.ref(actor_type, key).call(action, argument, **options)

    async def send(
        self,
        actor_type: str,
        key: str,
        action: str,
        argument: Any = None,
        **options: Unpack[SendOptions],
    ) -> Accepted:
        """Sends a one-way call by name, without waiting for it to run. Raises `CallError`.

        Pass `delay` or `at` to run the call later.
        """
        target = self.actor_id(actor_type, key)
        return await self.submit(target, json_action(action), argument, options)

    async def invoke(
        self,
        target: ActorId,
        action: ActionDef[Req, Rep],
        argument: Req | None,
        options: CallOptions,
    ) -> Rep:
        """Calls an action and returns its reply. Used by references. Raises `CallError`."""
        if not action.query:
            self._reject_self_call(target, "a direct method call, or client.send")
        request = self._request(target, action.name, options)
        _fill_argument(request, action, argument)
        ordered = action.ordered and not action.query
        response = await self._attempts(request, options, ordered=ordered)
        return read_reply(action, response.payload)

    def invoke_streaming(
        self,
        target: ActorId,
        action: ActionDef[Req, Rep],
        argument: Req | None,
        options: CallOptions,
    ) -> AsyncGenerator[Rep]:
        """Calls a streaming action and yields its messages. Used by references. Raises
        `CallError`.
        """
        if action.query:
            return self._read_live(target, action, argument, options)
        self._reject_self_call(target, "a direct method call, or client.send")
        request = self._request(target, action.name, options)
        _fill_argument(request, action, argument)
        return read_action(self._plain(), request, action, options, self._timeout)

    async def _read_live(
        self, target: ActorId, query: ActionDef[Any, Rep], argument: object, options: CallOptions
    ) -> AsyncGenerator[Rep]:
        def request() -> InvokeRequest:
            message = self._request(target, query.name, options)
            _fill_argument(message, query, argument)
            return message

        self._live = self._live or LiveStreams(self._plain)
        timeout = timeout_millis(options.get("timeout")) / 1000 or self._timeout
        async with aclosing(self._live.read(request, timeout)) as messages:
            async for message in messages:
                yield read_reply(query, message)

    async def submit(
        self,
        target: ActorId,
        action: ActionDef[Any, Any],
        argument: object,
        options: SendOptions,
    ) -> Accepted:
        """Sends a one-way call and returns when the node has accepted it. Raises `CallError`."""
        request = self._request(target, action.name, options, SEND_OPTIONS)
        request.mode = InvokeMode.INVOKE_MODE_ASYNC
        request.delay_ms, request.due_at_ms = later(options.get("delay"), options.get("at"))
        _fill_argument(request, action, argument)
        response = await self._attempts(request, options)
        return Accepted(request.request_id, response.durable, response.schedule)

    async def publish(
        self, channel: str, message: object = None, **options: Unpack[CallOptions]
    ) -> Published:
        """Publishes a protobuf message or JSON value to a channel.

        Returns once delivery to all exactly-once subscribers is guaranteed. Raises `CallError`.
        """
        request = PublishRequest(
            system=self._system,
            channel=channel,
            payload=message_payload(message),
            request_id=request_id(options),
            created_at_ms=time.time_ns() // 1_000_000,
            metadata=with_active_trace(options.get("metadata")),
        )
        check_size("message", len(request.payload.data))
        timeout = timeout_millis(options.get("timeout")) / 1000 or self._timeout
        response = await self._unary(GatewayService.PUBLISH, request, timeout)
        return Published(response.request_id or request.request_id, response.types)

    def subscribe(self, *channels: str, resume_token: str = "") -> Subscription:
        """Subscribes to channels.

        Use `async with client.subscribe("news") as news`, then `async for item in news`. Pass
        `resume_token` to continue from the position of an earlier subscription.
        """
        if not channels:
            raise TypeError("subscribe needs at least one channel")
        return Subscription(self._open_stream, self._system, channels, resume_token)

    def _reject_self_call(self, target: ActorId, instead: str) -> None:
        reject_self_call(target, self._nodes.address, instead)

    def _open_stream(self, request: SubscribeRequest) -> ServerStream:
        return self._plain().stream(GatewayService.SUBSCRIBE, request)

    async def call_proto(
        self,
        actor_type: str,
        key: str,
        action: str,
        argument: Any = None,
        **options: Unpack[CallOptions],
    ) -> Any:
        """Calls a protobuf action by name, without its generated code. Raises `CallError`.

        The node converts the argument and the reply according to ProtoJSON.
        """
        request = self._request(self.actor_id(actor_type, key), action, options)
        argument = {} if argument is None else argument
        if jsontext.has_long_numbers(argument):
            request.json_text = jsontext.text(argument).decode()
            check_size("argument", len(request.json_text))
            return jsontext.loads((await self._attempts(request, options)).json_text.encode())
        json_format.ParseDict(argument, request.json)
        check_size("argument", request.json.ByteSize())
        return struct_value((await self._attempts(request, options)).json)

    @overload
    async def get_state(
        self, definition: str, key: str, *, timeout: float | None = None
    ) -> Stored[Any]: ...

    @overload
    async def get_state(
        self, definition: ActorDef[S], key: str, *, timeout: float | None = None
    ) -> Stored[S]: ...

    @overload
    async def get_state(
        self, definition: type[Actor[S, Any]], key: str, *, timeout: float | None = None
    ) -> Stored[S]: ...

    async def get_state(
        self, definition: ActorType, key: str, *, timeout: float | None = None
    ) -> Stored[Any]:
        """Reads the committed state of an actor, without activating it. Raises `CallError`.

        Pass an actor class or its `definition` to get the state as its actions see it. Pass a type
        name to get the state as a JSON value. With a type name, a protobuf state is returned as a
        message if its message class is imported in this process.
        """
        request = GetStateRequest()
        name, known = resolve(definition)
        fill_target(request.actor, self.actor_id(name, key))
        response: GetStateResponse = await self._unary(GatewayService.GET_STATE, request, timeout)
        state: Any = any_value(response.state)
        if state is not None and known is not None:
            state = known.stored.decode(response.state)
        return Stored(state, response.revision, dict(response.tags))

    async def spawn(
        self, actor_type: str, *keys: str, timeout: float | None = None
    ) -> dict[str, CallError | None]:
        """Activates actors without calling an action.

        Returns a result for each actor key: an error, or None if the actor was activated.
        """
        request = SpawnRequest()
        for key in keys:
            fill_target(request.actors.add(), self.actor_id(actor_type, key))
        response: SpawnResponse = await self._unary(GatewayService.SPAWN, request, timeout)
        return {
            result.actor.key: CallError.from_proto(result.error)
            if result.HasField("error")
            else None
            for result in response.results
        }

    def _request(
        self,
        target: ActorId,
        action: str,
        options: CallOptions,
        known: frozenset[str] = CALL_OPTIONS,
    ) -> InvokeRequest:
        request = InvokeRequest(
            action=action,
            request_id=request_id(options, known),
            created_at_ms=time.time_ns() // 1_000_000,
            mode=InvokeMode.INVOKE_MODE_SYNC,
        )
        fill_target(request.actor, target)
        request.metadata.update(with_active_trace(options.get("metadata")))
        check_size("call without its argument", request.ByteSize())
        return request

    async def _attempts(
        self, request: InvokeRequest, options: CallOptions, *, ordered: bool = True
    ) -> InvokeResponse:
        transport = self._connected()
        timeout = timeout_millis(options.get("timeout")) / 1000 or self._timeout

        def attempt(deadline: float, remaining: float) -> Awaitable[InvokeResponse]:
            request.timeout_ms = max(1, round(remaining * 1000))
            request.age_ms = age(request)
            return transport.invoke(request, deadline, None if slot is None else slot.pin)

        self._order = self._order or CallOrder()
        delayed = request.delay_ms or request.due_at_ms
        slot = QueueSlot(self._order, request) if ordered and not delayed else None
        try:
            response = await retried(attempt, timeout, request.request_id, slot=slot)
        finally:
            if slot is not None:
                slot.leave(answered=False)
        report_reply_metadata(options, response.metadata)
        return response

    async def _unary(self, rpc: Any, request: Any, timeout: float | None) -> Any:
        """Makes a unary RPC with retries.

        A request with an empty `request_id` field is not idempotent. Such a request is retried only
        if the error shows that the node did not act on it.
        """
        queries = self._plain()

        def attempt(deadline: float, remaining: float) -> Awaitable[Any]:
            if hasattr(request, "timeout_ms"):
                request.timeout_ms = max(1, round(remaining * 1000))
            if hasattr(request, "age_ms"):
                request.age_ms = age(request)
            return queries.call(rpc, request, remaining + GRACE_SECONDS)

        request_id = getattr(request, "request_id", None)
        retryable = SAFE if request_id == "" else AGAIN
        return await retried(attempt, timeout or self._timeout, request_id or "", retryable)

    def _plain(self) -> UnaryTransport:
        """Returns the transport for all RPCs other than ordinary actor calls."""
        if self._closed:
            raise RuntimeError("the client is closed")
        check_fork()
        if self._queries is None:
            self._queries = UnaryTransport(self._nodes, self._access)
        return self._queries

    def _connected(self) -> Transport:
        if self._closed:
            raise RuntimeError("the client is closed")
        check_fork()
        if self._transport is None:
            if self._kind == "stream":
                self._transport = StreamTransport(self._nodes, self._access, routing=self._routing)
            else:
                self._transport = UnaryTransport(self._nodes, self._access)
        return self._transport


def _fill_argument(request: InvokeRequest, action: ActionDef[Any, Any], argument: object) -> None:
    if argument is not None:
        fill_payload(request.payload, action.argument, argument)
        check_size("argument", len(request.payload.data))
