package io.callboard.sdk.internal;

import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.Executor;

/**
 * Joins the OpenTelemetry set-up of the program, if it has one. Only {@link OpenTelemetryBridge} names classes of the API, and
 * it is not loaded where they are missing.
 */
public final class Telemetry {
  private static final boolean PRESENT = hasApi();

  private Telemetry() {}

  /** The span of a turn. */
  interface TurnSpan {
    /** Runs the action with the span as the current one. */
    void around(Runnable action);

    /** The trace context for what the action calls now. Threads of its own have no current span, and get this one. */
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
   * The metadata of a client's call.
   *
   * @param own what the caller gave
   * @return that with the current trace context, unless it has one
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

  /** Begins the span of a turn; null if the program traces nothing. */
  static TurnSpan begin(TurnInput input) {
    return PRESENT ? OpenTelemetryBridge.begin(input) : null;
  }

  /** An executor whose tasks go on in the context that is current now. */
  static Executor carrying(Executor executor) {
    return PRESENT ? OpenTelemetryBridge.carrying(executor) : executor;
  }
}
