"""Descriptions of gRPC methods, used by generated code."""

from typing import Any, Generic, TypeVar

from google.protobuf.message import Message

Req = TypeVar("Req", bound=Message)
Rep = TypeVar("Rep", bound=Message)


class Rpc(Generic[Req, Rep]):
    """A gRPC method: its path and message types. It works with any `grpc.aio` channel."""

    __slots__ = ("path", "reply", "request")

    def __init__(self, path: str, request: type[Req], reply: type[Rep]) -> None:
        self.path = path
        self.request = request
        self.reply = reply

    def unary(self, channel: Any) -> Any:
        """Returns the callable for a unary method on a channel."""
        return channel.unary_unary(
            self.path,
            request_serializer=self.request.SerializeToString,
            response_deserializer=self.reply.FromString,
        )

    def server_stream(self, channel: Any) -> Any:
        """Returns the callable for a server-streaming method on a channel."""
        return channel.unary_stream(
            self.path,
            request_serializer=self.request.SerializeToString,
            response_deserializer=self.reply.FromString,
        )

    def stream(self, channel: Any) -> Any:
        """Returns the callable for a bidirectional streaming method on a channel."""
        return channel.stream_stream(
            self.path,
            request_serializer=self.request.SerializeToString,
            response_deserializer=self.reply.FromString,
        )


class StreamRpc(Rpc[Req, Rep]):
    """A method that responds with a stream."""

    __slots__ = ()
