"""A plain gRPC client for any service, using the methods in generated `_rpc` modules."""

import string
from collections.abc import AsyncGenerator, Iterable, Iterator, Mapping
from contextlib import contextmanager
from urllib.parse import quote

import grpc
import grpc.aio

from .client import DEFAULT_TIMEOUT
from .connectionconfig import ConnectionConfig, Token
from .pem import FilePath
from .rpc import Rep, Req, Rpc, StreamRpc
from .rpcstatus import call_error
from .telemetry import with_active_trace
from .transport import Nodes, client_closed

#: The punctuation that is not escaped. Headers allow only ASCII, so other characters in an actor
#: key or system name are percent-encoded.
_UNESCAPED = string.punctuation.replace("%", "")


class ServiceClient:
    """Calls `package.Service/Method` on a node or any other gRPC server. Use it as
    `async with ServiceClient() as client`. The options are the same as for `Client`.

    Calls are not retried. If a node is unavailable, the next call goes to another node.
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
        self._access = ConnectionConfig(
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
        """Calls a unary method. Raises `CallError`.

        `key` is the actor's key, if the request has no key field. `metadata` adds headers.
        """
        if isinstance(method, StreamRpc):
            raise TypeError(f"{method.path} is a streaming method: use stream()")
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
    ) -> AsyncGenerator[Rep]:
        """Calls a server-streaming method. Like `call`, but has no default timeout. Closing the
        generator cancels the call.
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
                raise ValueError(
                    f"metadata {name!r}: gRPC allows only printable ASCII; encode the value"
                )
            headers[name.lower()] = value
        if key is not None:
            headers["callboard-actor-key"] = quote(key, safe=_UNESCAPED)
        return list(headers.items())

    @contextmanager
    def _channel(self, method: Rpc[Req, Rep], request: Req) -> Iterator[grpc.aio.Channel]:
        """Provides the channel for one call, and converts gRPC errors to `CallError`."""
        # Check the request's type here. With a wrong type, gRPC would either send the bytes anyway,
        # or log an error and send nothing.
        if not isinstance(request, method.request):
            wanted, given = method.request.__name__, type(request).__name__
            raise TypeError(f"{method.path} takes {wanted}, not {given}")
        if self._closed:
            raise client_closed()
        address = self._nodes.address
        if address not in self._channels:
            self._channels[address] = self._access.open(address, failover=self._nodes.many)
        try:
            yield self._channels[address]
        except grpc.aio.AioRpcError as error:
            facts = call_error(error)
            self._nodes.failed(address, facts)
            raise facts from None
