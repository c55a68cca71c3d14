"""A host's session with one node: the handshake, incoming frames and batched outgoing frames."""

import asyncio
import platform
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Protocol

import grpc.aio

from . import features, logs
from .channel import ForkedError, SendBuffer
from .coalescing import Coalescer
from .connectionconfig import ConnectionConfig
from .definition import ActorDef, descriptor_set
from .errors import CallError, HostError, Retry
from .executor import Executor
from .protocol.callboard.host.v1.host_pb2 import (
    ConnectRequest,
    ConnectResponse,
    Hello,
    HostFrame,
    NodeFrame,
    Register,
    Topology,
    TurnRun,
    Welcome,
)
from .protocol.callboard.host.v1.host_rpc import HostService
from .rpcstatus import call_error
from .streams import StreamType
from .strictlimit import StrictLimit
from .version import VERSION
from .workflowdef import WorkflowDef

LOG = logs.logger("callboard.host")
PROTOCOL_MAJOR = 1
PROTOCOL_MINOR = 5
HANDSHAKE_SECONDS = 10.0

#: The error reasons with which a node rejects a host. Reconnecting alone does not fix them.
_REFUSALS = ("PROTOCOL_VERSION", "UNAUTHENTICATED", "PERMISSION_DENIED")


@dataclass(frozen=True)
class HostConfig:
    """The host's settings and actor types, which all of its sessions share."""

    system: str
    definitions: tuple[ActorDef[Any] | WorkflowDef[Any, Any] | StreamType, ...]
    instance_id: str
    #: The maximum number of turns in flight, across all sessions.
    credits: int
    #: In seconds.
    drain_timeout: float
    access: ConnectionConfig
    labels: Mapping[str, str] = field(default_factory=dict)
    strict_limit: StrictLimit = field(default_factory=StrictLimit)

    def identity(self) -> str:
        """Describes the settings in which a worker's host must equal its supervisor's."""
        types = ", ".join(sorted(one.name for one in self.definitions))
        return f"{types} in system {self.system} at {','.join(sorted(self.access.addresses))}"

    def hello(self, credits: int) -> Hello:
        """Returns the first frame of a session with this many credits."""
        return Hello(
            protocol_major=PROTOCOL_MAJOR,
            protocol_minor=PROTOCOL_MINOR,
            sdk_name="callboard-python",
            sdk_version=VERSION,
            runtime=f"{platform.python_implementation()} {platform.python_version()}",
            instance_id=self.instance_id,
            labels=dict(self.labels),
            credits=credits,
            conditional_turns=True,
        )

    def register(self) -> Register:
        """Returns the frame that registers the actor types and their descriptors."""
        return Register(
            register_id=1,
            system=self.system,
            types=[one.to_proto() for one in self.definitions],
            descriptor_set=descriptor_set(self.definitions),
        )


class SessionEnded(Exception):
    """The session has ended. The message gives the reason."""


class Owner(Protocol):
    """The owner of the sessions with one node."""

    #: host:port of the node.
    address: str

    def welcomed(self, session: Session, welcome: Welcome) -> bool:
        """Handles the node's Welcome. Returning False ends the session before it registers."""

    def topology(self, topology: Topology) -> None:
        """Handles an update of the cluster's membership."""


class Session:
    """One stream to a node. `run` returns when the stream ends, and the host then reconnects."""

    def __init__(self, config: HostConfig, executor: Executor, owner: Owner, credits: int) -> None:
        self._config = config
        self._owner = owner
        self._credits = credits
        self._executor = executor
        self._turns = executor.attach(self)
        self._send_buffer: SendBuffer[ConnectRequest] = SendBuffer(ConnectRequest)
        self._coalescer = Coalescer()
        self._broken = False
        self._is_strict = False
        self._drained = asyncio.Event()
        #: Once the host drains, whether it leaves permanently.
        self._drains: bool | None = None
        self.payload_bytes_max = 0
        self.state_bytes_max = 0
        self.message_bytes_max = 0
        self.protocol_minor = 0
        #: True after the node's Welcome. From then on, the host must drain before it disconnects.
        self.welcomed = False
        #: True if another session already serves this node.
        self.duplicate = False
        #: Set once the node has accepted the actor types.
        self.registered = asyncio.Event()
        #: Set once the node has announced its shutdown, so that the host opens another session.
        self.leaving = asyncio.Event()

    @property
    def server(self) -> str:
        """host:port of the node."""
        return self._owner.address

    def frame(self, size: int) -> HostFrame | None:
        """Adds a frame to the outgoing batch. Returns None if the session is broken."""
        if self._broken:
            return None
        self._coalescer.frames += 1
        return self._send_buffer.batch(size).frames.add()

    def set_credits(self, credits: int) -> None:
        """Sets how many turns the node may have in flight. A strict limit is not divided."""
        if self._is_strict:
            credits = self._config.credits
        frame = self.frame(8) if credits != self._credits else None
        if frame is not None:
            self._credits = credits
            frame.credit.turns = credits

    async def run(self) -> None:
        """Serves turns until the stream ends. Raises `HostError` if the node rejected the host, and
        `SessionEnded` otherwise.
        """
        channel: grpc.aio.Channel | None = None
        pump: asyncio.Task[None] | None = None
        try:
            channel, metadata = self._open()
            call = HostService.CONNECT.stream(channel)(metadata=metadata)
            pump = asyncio.create_task(self._send(call))
            await self._handshake(call)
            while True:
                response = await call.read()
                if response is grpc.aio.EOF:
                    raise SessionEnded("the node closed the session")
                if response is None:  # gRPC returns None for bytes that it cannot decode
                    raise SessionEnded("the node sent a message that cannot be decoded")
                for frame in response.frames[:]:  # a slice is faster than protobuf's iteration
                    self._handle_frame(frame)
        except grpc.aio.AioRpcError as error:
            raise _ended(error) from error
        except TimeoutError as error:
            raise SessionEnded(f"no handshake within {HANDSHAKE_SECONDS:.0f} s") from error
        except asyncio.InvalidStateError as error:  # a write raced with the end of the stream
            raise SessionEnded(str(error)) from error
        finally:
            self._broken = True
            self._executor.attempts.updates.detach(self)
            self._executor.detach(self._turns)
            self._config.strict_limit.sessions.discard(self._turns)
            if pump is not None:
                pump.cancel()
                await asyncio.gather(pump, return_exceptions=True)
            if channel is not None:
                await channel.close()

    def _open(self) -> tuple[grpc.aio.Channel, Any]:
        """Returns a channel to the node and the authentication metadata."""
        access = self._config.access
        try:
            access.check_plaintext(self._owner.address)
        except ValueError as error:  # a discovered address; others may still work
            raise SessionEnded(str(error)) from error
        try:
            metadata = access.metadata()
        except Exception as error:
            text = f"the host could not get its token: {type(error).__name__}: {error}"
            raise HostError(text) from error
        try:
            return access.open(self._owner.address), metadata
        except ForkedError as error:
            raise HostError(str(error)) from error

    async def _send(self, call: grpc.aio.StreamStreamCall[ConnectRequest, ConnectResponse]) -> None:
        await self._send_buffer.pump(call.write, self._coalescer.hold)
        await call.done_writing()

    @property
    def may_have_turns(self) -> bool:
        """True from the node's Welcome until the session has drained."""
        return self.welcomed and (not self._drained.is_set() or self._turns.count() > 0)

    def begin_drain(self, permanent: bool) -> None:
        """Asks the node to stop sending turns, now or together with the registration."""
        if self._drains is None:
            self._drains = permanent
            self._send_drain()

    def _send_drain(self) -> None:
        if self.welcomed and self._drains is not None and (frame := self.frame(8)) is not None:
            frame.drain.permanent = self._drains

    async def drain(self, permanent: bool) -> None:
        """Asks the node to stop sending turns, and waits until all turns have completed."""
        if self._broken:
            return
        self.begin_drain(permanent)
        await self._drained.wait()
        await self._turns.idle()

    def finish(self) -> None:
        """Flushes the remaining frames and half-closes the stream. `run` returns when the node
        closes its side.
        """
        self._executor.attempts.updates.detach(self)
        self._send_buffer.close()

    async def _handshake(
        self, call: grpc.aio.StreamStreamCall[ConnectRequest, ConnectResponse]
    ) -> None:
        self._send_buffer.batch(256).frames.add().hello.CopyFrom(self._config.hello(self._credits))
        first = await asyncio.wait_for(call.read(), HANDSHAKE_SECONDS)
        if first is grpc.aio.EOF or first is None:
            raise SessionEnded("the node closed the session before Welcome")
        frames = list(first.frames)
        if not frames or frames[0].WhichOneof("frame") != "welcome":
            raise SessionEnded("the node did not begin with Welcome")
        self._welcome(frames[0].welcome)
        if not self._owner.welcomed(self, frames[0].welcome):
            self.duplicate = True
            raise SessionEnded("another session already serves this node")
        self.welcomed = True
        register = self._config.register()
        features.check_types(register, self.protocol_minor)
        self._send_buffer.batch(register.ByteSize()).frames.add().register.CopyFrom(register)
        self._send_drain()
        for frame in frames[1:]:
            self._handle_frame(frame)

    def _welcome(self, welcome: Welcome) -> None:
        if welcome.protocol_major != PROTOCOL_MAJOR:
            raise HostError(
                f"the node ({welcome.server_version}) speaks protocol {welcome.protocol_major}, "
                f"this SDK ({VERSION}) speaks {PROTOCOL_MAJOR}: use compatible versions"
            )
        self.protocol_minor = welcome.protocol_minor
        self._is_strict = welcome.strict_limit
        if self._is_strict:
            self._config.strict_limit.sessions.add(self._turns)
        limits = welcome.limits
        self.payload_bytes_max = limits.payload_bytes_max
        self.state_bytes_max = limits.state_bytes_max
        self.message_bytes_max = limits.message_bytes_max
        if limits.message_bytes_max:
            self._send_buffer.bytes_max = min(
                self._send_buffer.bytes_max, limits.message_bytes_max // 2
            )

    def _on_run(self, run: TurnRun) -> None:
        if run.HasField("state_token"):
            # This host has no state cache, so ask the node to resend the run with the state.
            missing = self._send_buffer.batch(16).frames.add().state_missing
            missing.turn_id = run.turns[0].turn_id if run.turns else 0
        elif self._is_strict and not self._config.strict_limit.admit(self._config.credits):
            decline = self._send_buffer.batch(10 * len(run.turns)).frames.add().decline
            decline.turn_ids.extend(turn.turn_id for turn in run.turns)
        else:
            self._executor.run(run, self._turns)

    def _handle_frame(self, frame: NodeFrame) -> None:
        kind = frame.WhichOneof("frame")
        if kind == "run":
            self._on_run(frame.run)
        elif kind == "call_result":
            self._turns.answer(frame.call_result)
        elif kind == "cancel":
            self._turns.cancel(frame.cancel.turn_id)
        elif kind == "window":
            self._turns.grant(frame.window.turn_id, frame.window.bytes)
        elif kind == "workflow_response":
            if execution := self._turns.executions.get(frame.workflow_response.turn_id):
                execution.answer(frame.workflow_response)
        elif kind == "idle_check":
            if execution := self._turns.executions.get(frame.idle_check.turn_id):
                execution.check_idle(frame.idle_check)
        elif kind == "step_update_result":
            self._executor.attempts.updates.answer(frame.step_update_result)
        elif kind == "ping":
            self._send_buffer.batch(8).frames.add().pong.nonce = frame.ping.nonce
        elif kind == "registered":
            if frame.registered.HasField("error"):
                error = CallError.from_proto(frame.registered.error)
                if error.retry in (Retry.SAFE, Retry.SAME_ID):  # for example, there is no leader
                    raise SessionEnded(f"the node cannot register the actor types yet: {error}")
                raise HostError(f"the node refused the actor types: {error}")
            self.registered.set()
            if self.protocol_minor >= features.ATTEMPTS_MINOR:
                self._executor.attempts.attach(self)
        elif kind == "drained":
            self._drained.set()
        elif kind == "draining":
            self.leaving.set()
        elif kind == "topology":
            self._owner.topology(frame.topology)
        # Ignore frames of newer minor versions, and frames for hosts with a state cache.


def _ended(error: grpc.aio.AioRpcError) -> Exception:
    facts = call_error(error)
    if facts.reason in _REFUSALS:
        return HostError(f"the node refused the host: {facts}")
    return SessionEnded(str(facts))
