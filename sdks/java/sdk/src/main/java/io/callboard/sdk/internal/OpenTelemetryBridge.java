package io.callboard.sdk.internal;

import io.callboard.host.v1.Turn;
import io.callboard.sdk.ActorId;
import io.opentelemetry.api.GlobalOpenTelemetry;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanKind;
import io.opentelemetry.api.trace.StatusCode;
import io.opentelemetry.api.trace.propagation.W3CTraceContextPropagator;
import io.opentelemetry.context.Context;
import io.opentelemetry.context.Scope;
import io.opentelemetry.context.propagation.TextMapGetter;
import java.lang.reflect.Field;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.Executor;

/** The implementation of {@link Telemetry} that is used when the OpenTelemetry API is on the class path. */
final class OpenTelemetryBridge {
  private static final System.Logger LOG = new EscapingLogger("io.callboard.sdk");
  /**
   * The SDK always propagates traces in the W3C format, because nodes read that format. The
   * propagators that the program has configured are ignored.
   */
  private static final W3CTraceContextPropagator W3C = W3CTraceContextPropagator.getInstance();

  private static final Callable<Boolean> HAS_GLOBAL = hasGlobal();

  private static final TextMapGetter<Map<String, String>> ENTRIES =
      new TextMapGetter<>() {
        @Override
        public Iterable<String> keys(Map<String, String> metadata) {
          return metadata.keySet();
        }

        @Override
        public String get(Map<String, String> metadata, String name) {
          return metadata.get(name);
        }
      };

  private OpenTelemetryBridge() {}

  /**
   * Returns a function that checks whether the program has set the global OpenTelemetry instance.
   * The SDK must not get the instance before it is set, because getting it would permanently install a no-op instance.
   */
  private static Callable<Boolean> hasGlobal() {
    if (ClassLoader.getSystemResource("io/opentelemetry/javaagent/OpenTelemetryAgent.class") != null) {
      return () -> true;
    }
    try {
      GlobalOpenTelemetry.isSet();
      return () -> GlobalOpenTelemetry.isSet();
    } catch (NoSuchMethodError before157) {
      try {
        Field instance = GlobalOpenTelemetry.class.getDeclaredField("globalOpenTelemetry");
        instance.setAccessible(true);
        return () -> instance.get(null) != null;
      } catch (NoSuchFieldException | RuntimeException closed) {
        return () -> false;
      }
    }
  }

  static Map<String, String> current() {
    return entries(Context.current());
  }

  private static Map<String, String> entries(Context context) {
    if (!Span.fromContext(context).getSpanContext().isValid()) {
      return Map.of();
    }
    Map<String, String> entries = new HashMap<>();
    W3C.inject(context, entries, Map::put);
    return entries;
  }

  static Executor withTraceContext(Executor executor) {
    Context current = Context.current();
    return current == Context.root() ? executor : current.wrap(executor);
  }

  /**
   * Starts the span of a turn. If the program has no global OpenTelemetry instance, no span is
   * created, and the node's span is used instead. Any spans that the action creates then become
   * children of the node's span.
   */
  static Telemetry.TurnSpan begin(ActorId self, Turn turn) {
    try {
      boolean traces = HAS_GLOBAL.call();
      if (!traces && !turn.containsMetadata("traceparent")) {
        return null;
      }
      // Start from the root, because the current context is left over from the thread's previous task.
      Context parent = W3C.extract(Context.root(), turn.getMetadataMap(), ENTRIES);
      if (!traces) {
        return new ActiveSpan(parent);
      }
      Span span =
          GlobalOpenTelemetry.getTracer("callboard-java", Version.SDK)
              .spanBuilder(self.type() + "/" + turn.getAction())
              .setParent(parent)
              .setSpanKind(SpanKind.SERVER)
              .setAttribute("callboard.system", self.system())
              .setAttribute("callboard.actor.type", self.type())
              .setAttribute("callboard.actor.key", self.key())
              .setAttribute("callboard.action", turn.getAction())
              .setAttribute("callboard.request_id", turn.getRequestId())
              .setAttribute("callboard.attempt", turn.getAttempt())
              .startSpan();
      return new ActiveSpan(parent.with(span));
    } catch (Exception | LinkageError e) { // Samplers and processors are user code, and must not fail the turn.
      LOG.log(System.Logger.Level.DEBUG, "failed to start the span of a turn", e);
      return null;
    }
  }

  private record ActiveSpan(Context context) implements Telemetry.TurnSpan {
    @Override
    public void around(Runnable action) {
      Scope scope = context.makeCurrent();
      try {
        action.run();
      } finally {
        scope.close();
      }
    }

    @Override
    public Map<String, String> entries() {
      Map<String, String> current = current();
      return current.isEmpty() ? OpenTelemetryBridge.entries(context) : current;
    }

    @Override
    public void end(TurnOutcome outcome) {
      Span span = Span.fromContext(context);
      try {
        if (outcome instanceof TurnOutcome.Failed failed) {
          span.setAttribute("error.type", failed.error().getReason()).setStatus(StatusCode.ERROR, failed.error().getMessage());
          if (failed.unexpected() && failed.cause() != null) {
            span.recordException(failed.cause());
          }
        } else if (outcome instanceof TurnOutcome.Cancelled) {
          span.setAttribute("error.type", "CANCELLED").setStatus(StatusCode.ERROR, "CANCELLED");
        }
        span.end();
      } catch (RuntimeException | LinkageError e) { // Span processors are user code, and must not fail the turn.
        LOG.log(System.Logger.Level.DEBUG, "failed to end the span of a turn", e);
      }
    }
  }
}
