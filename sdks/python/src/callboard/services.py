"""Plain gRPC calls of any service, by the methods in generated `_rpc` modules."""

from __future__ import annotations

import string
from collections.abc import AsyncGenerator, Iterable, Iterator, Mapping
from contextlib import contextmanager
from urllib.parse import quote

import grpc
import grpc.aio

from .access import Access, Token
from .client import DEFAULT_TIMEOUT
from .errors import CallError, Code
from .pem import FilePath
from .rpc import Rep, Req, Rpc, StreamRpc
from .rpcstatus import call_error
from .telemetry import with_active_trace
from .transport import Nodes

#: A header holds ASCII only; the rest of a key or system is percent-encoded.
_UNESCAPED = string.punctuation.replace("%", "")


class ServiceClient:
    """Calls `package.Service/Method` at a node, or at any other gRPC server. Use it as
    `async with ServiceClient() as client`; the settings are those of `Client`.

    A call is made once. If its node cannot answer, the next call goes to another one.
    """

    def __init__(
        self,
        server: str | Iterable[str] | None = None,
        *,
        system: str = "default",
        timeout: float = DEFAULT_TIMEOUT,
        token: Token | None = None,
        ca: FilePath | None = None,
        cert: FilePath | None = None,
        cert_key: FilePath | None = None,
        credentials: grpc.ChannelCredentials | None = None,
    ) -> None:
        self._access = Access(
            server, token=token, ca=ca, cert=cert, cert_key=cert_key, credentials=credentials
        )
        self._nodes = Nodes(self._access.addresses)
        self._channels: dict[str, grpc.aio.Channel] = {}
        self._system = quote(system, safe=_UNESCAPED)
        self._timeout = timeout
        self._closed = False

    async def __aenter__(self) -> ServiceClient:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def call(
        self,
        method: Rpc[Req, Rep],
        request: Req,
        *,
        key: str | None = None,
        timeout: float | None = None,
        metadata: Mapping[str, str] | None = None,
    ) -> Rep:
        """Calls a unary method. `key` names the actor if no field of the request does, `metadata`
        are more headers. Raises `CallError`.
        """
        if isinstance(method, StreamRpc):
            raise TypeError(f"{method.path} answers a stream: use stream()")
        with self._channel(method, request) as channel:
            reply: Rep = await method.unary(channel)(
                request,
                timeout=self._timeout if timeout is None else timeout,
                metadata=self._headers(key, metadata),
            )
            return reply

    async def stream(
        self,
        method: StreamRpc[Req, Rep],
        request: Req,
        *,
        key: str | None = None,
        timeout: float | None = None,
        metadata: Mapping[str, str] | None = None,
    ) -> AsyncGenerator[Rep, None]:
        """Calls a method that answers a stream, as `call` does but without a timeout by default.
        Closing the generator cancels the call.
        """
        with self._channel(method, request) as channel:
            headers = self._headers(key, metadata)
            call = method.server_stream(channel)(request, timeout=timeout, metadata=headers)
            try:
                while (reply := await call.read()) is not grpc.aio.EOF:
                    yield reply
            finally:
                call.cancel()

    async def close(self) -> None:
        """Closes the connections, which cancels the calls on them."""
        self._closed = True
        while self._channels:
            await self._channels.popitem()[1].close()

    def _headers(self, key: str | None, more: Mapping[str, str] | None) -> list[tuple[str, str]]:
        headers = {"callboard-system": self._system, **dict(self._access.metadata())}
        for name, value in with_active_trace(more).items():
            if not (value.isascii() and value.isprintable()):
                raise ValueError(f"metadata {name!r}: gRPC takes printable ASCII only; encode it")
            headers[name.lower()] = value
        if key is not None:
            headers["callboard-actor-key"] = quote(key, safe=_UNESCAPED)
        return list(headers.items())

    @contextmanager
    def _channel(self, method: Rpc[Req, Rep], request: Req) -> Iterator[grpc.aio.Channel]:
        """The channel for one call, whose failure becomes a `CallError`."""
        # gRPC would send another message's bytes, or log the mistake and send none.
        if not isinstance(request, method.request):
            wanted, given = method.request.__name__, type(request).__name__
            raise TypeError(f"{method.path} takes {wanted}, not {given}")
        if self._closed:
            raise CallError(Code.CANCELLED, "CANCELLED", "the client was closed")
        address = self._nodes.address
        if address not in self._channels:
            self._channels[address] = self._access.open(address, failover=self._nodes.many)
        try:
            yield self._channels[address]
        except grpc.aio.AioRpcError as error:
            facts = call_error(error)
            self._nodes.failed(address, facts)
            raise facts from None
