package io.callboard.sdk.internal;

import io.callboard.host.v1.Turn;
import io.callboard.sdk.ActorId;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.Executor;

/**
 * Integrates with the program's OpenTelemetry setup, if it has one. Only {@link OpenTelemetryBridge} refers to
 * OpenTelemetry classes, and the bridge is not loaded if those classes are missing.
 */
public final class Telemetry {
  private static final boolean PRESENT = hasApi();

  private Telemetry() {}

  /** The span of a turn. */
  interface TurnSpan {
    /** Runs the action with this span as the current span. */
    void around(Runnable action);

    /**
     * Returns the trace context to send with the action's calls. If the action calls from a thread
     * that has no current span, the turn's span is used.
     */
    Map<String, String> entries();

    void end(TurnOutcome outcome);
  }

  private static boolean hasApi() {
    try {
      Class.forName("io.opentelemetry.api.GlobalOpenTelemetry", false, Telemetry.class.getClassLoader());
      return true;
    } catch (ClassNotFoundException | LinkageError e) {
      return false;
    }
  }

  /**
   * Adds the current trace context to the metadata of a client's call, unless the metadata already has one.
   *
   * @param own the caller's metadata
   * @return the metadata to send
   */
  public static Map<String, String> withCurrent(Map<String, String> own) {
    Map<String, String> current = PRESENT && !own.containsKey("traceparent") ? OpenTelemetryBridge.current() : Map.of();
    if (current.isEmpty()) {
      return own;
    }
    Map<String, String> all = new HashMap<>(current);
    all.putAll(own);
    return all;
  }

  /** Starts the span of a turn. Returns null if the program does not use tracing. */
  static TurnSpan begin(ActorId self, Turn turn) {
    return PRESENT ? OpenTelemetryBridge.begin(self, turn) : null;
  }

  /** Returns an executor that runs tasks in the current trace context. */
  static Executor withTraceContext(Executor executor) {
    return PRESENT ? OpenTelemetryBridge.withTraceContext(executor) : executor;
  }
}
