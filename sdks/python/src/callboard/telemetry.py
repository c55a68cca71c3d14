"""Integrates with OpenTelemetry if the application uses it.

This module checks `sys.modules`, and never imports OpenTelemetry unless the application has already
imported it.
"""

import functools
import sys
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from . import logs
from .errors import CallError
from .protocol.callboard.host.v1.host_pb2 import Turn
from .protocol.callboard.type.v1.type_pb2 import ActorId
from .version import VERSION

if TYPE_CHECKING:
    from opentelemetry.trace import Span, Tracer, TracerProvider

LOG = logs.logger("callboard.host")

#: Tracing is off unless the application has imported this module.
TRACE_MODULE = "opentelemetry.trace"

_ENTRIES = ("traceparent", "tracestate")


def trace_of(metadata: Mapping[str, str]) -> dict[str, str]:
    """Returns the W3C trace context entries of the metadata."""
    return {name: metadata[name] for name in _ENTRIES if name in metadata} if metadata else {}


def with_active_trace(metadata: Mapping[str, str] | None) -> Mapping[str, str]:
    """Adds the active trace context to a call's metadata, unless it already has one."""
    explicit = metadata or {}
    if "traceparent" in explicit:
        return explicit
    active = active_trace()
    return {**active, **explicit} if active else explicit


def active_trace() -> dict[str, str]:
    """Returns the active span's context in W3C format, regardless of the configured propagator."""
    api = _api()
    return {} if api is None else _entries(api.get_current_span())


class TurnSpan:
    """The span of a turn, which is active in the turn's task from `begin` to `end`.

    Without a global tracer provider, the node's span is made active instead, so that spans from the
    application's own providers become its children.
    """

    __slots__ = ("_span", "_token")

    def __init__(self, span: Span, token: Any) -> None:
        self._span = span
        self._token = token

    @staticmethod
    def begin(actor: ActorId, turn: Turn) -> TurnSpan | None:
        """Starts the span. Returns None if tracing is not in use."""
        api = _api()
        if api is None:
            return None
        try:
            tracer = _tracer(api.get_tracer_provider())
            if tracer is None and "traceparent" not in turn.metadata:
                return None
            from opentelemetry import context

            # Start from an empty context. The active context was inherited from the host's startup,
            # and is unrelated to this turn.
            parent = _propagator().extract(trace_of(turn.metadata), context.Context())
            if tracer is None:
                return TurnSpan(api.get_current_span(parent), context.attach(parent))
            attributes: dict[str, str | int] = {
                "callboard.system": actor.system or "default",
                "callboard.actor.type": actor.type,
                "callboard.actor.key": actor.key,
                "callboard.action": turn.action,
                "callboard.request_id": turn.request_id,
                "callboard.attempt": turn.attempt,
            }
            name = f"{actor.type}/{turn.action}"
            span = tracer.start_span(name, parent, api.SpanKind.SERVER, attributes)
            return TurnSpan(span, context.attach(api.set_span_in_context(span, parent)))
        except Exception:  # a faulty sampler or processor must not fail the turn
            LOG.debug("failed to start the span of a turn", exc_info=True)
            return None

    def entries(self) -> dict[str, str]:
        """Returns the trace context for the action's outgoing calls. Threads that the action
        started have no active span, so they use the turn's.
        """
        return active_trace() or _entries(self._span)

    def failed(self, error: CallError | None, cause: BaseException | None, stack: str) -> None:
        """Records the turn's error on the span. An `error` of None means cancellation."""
        from opentelemetry.trace import Status, StatusCode

        reason = "CANCELLED" if error is None else error.reason
        message = reason if error is None else error.message.encode("utf-8", "replace").decode()
        self._span.set_attribute("error.type", reason)
        self._span.set_status(Status(StatusCode.ERROR, message))
        if cause is not None:
            facts = {"type": type(cause).__qualname__, "message": message, "stacktrace": stack}
            self._span.add_event("exception", {f"exception.{k}": v for k, v in facts.items()})

    def end(self) -> None:
        """Ends the span."""
        from opentelemetry import context

        context.detach(self._token)
        try:
            self._span.end()
        except Exception:  # as in `begin`
            LOG.debug("failed to end the span of a turn", exc_info=True)


def _api() -> Any:
    """Returns the module `opentelemetry.trace`, or None unless it is fully imported."""
    api = sys.modules.get(TRACE_MODULE)
    return api if hasattr(api, "get_tracer_provider") else None


@functools.lru_cache(maxsize=1)
def _tracer(provider: TracerProvider) -> Tracer | None:
    from opentelemetry.trace import NoOpTracerProvider, ProxyTracerProvider

    if isinstance(provider, (NoOpTracerProvider, ProxyTracerProvider)):
        return None
    return provider.get_tracer("callboard-python", VERSION)


@functools.cache
def _propagator() -> Any:
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

    return TraceContextTextMapPropagator()


def _entries(span: Span) -> dict[str, str]:
    entries: dict[str, str] = {}
    if span.get_span_context().is_valid:
        _propagator().inject(entries, _api().set_span_in_context(span))
    return entries
