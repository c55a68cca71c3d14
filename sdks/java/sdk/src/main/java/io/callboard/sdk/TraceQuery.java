package io.callboard.sdk;

import io.callboard.control.v1.TraceTurnsRequest;
import java.time.Duration;

/** The immutable filter and limits for {@link Client#trace}, for example {@code TraceQuery.of("Cart").onlyErrors()}. */
public final class TraceQuery {
  private final TraceTurnsRequest request;

  private TraceQuery(TraceTurnsRequest request) {
    this.request = request;
  }

  /**
   * Creates a query for all turns of an actor type, with the default limits.
   *
   * @param type the name of the actor type
   * @return the query
   */
  public static TraceQuery of(String type) {
    return with(TraceTurnsRequest.newBuilder().setType(type));
  }

  /**
   * Selects only the turns of one actor.
   *
   * @param key the actor's key
   * @return the modified query
   */
  public TraceQuery withKey(String key) {
    return with(request.toBuilder().setKey(key));
  }

  /**
   * Selects only the turns of one action.
   *
   * @param action the name of the action
   * @return the modified query
   */
  public TraceQuery withAction(String action) {
    return with(request.toBuilder().setAction(action));
  }

  /**
   * Selects only failed turns.
   *
   * @return the modified query
   */
  public TraceQuery onlyErrors() {
    return with(request.toBuilder().setErrors(true));
  }

  /**
   * Selects only slow turns.
   *
   * @param time the minimum total duration of a turn: its time in the mailbox, on the host and in the commit
   * @return the modified query
   */
  public TraceQuery slowerThan(Duration time) {
    return with(request.toBuilder().setSlowerThanMicros(checked(time.toNanos() / 1_000)));
  }

  /**
   * Includes arguments, replies and states in the trace.
   *
   * @return the modified query
   */
  public TraceQuery withValues() {
    return with(request.toBuilder().setValues(true));
  }

  /**
   * Ends the trace after a number of turns.
   *
   * @param count the number of turns; 100 by default, at most 100,000
   * @return the modified query
   */
  public TraceQuery withCount(int count) {
    return with(request.toBuilder().setCount((int) checked(count)));
  }

  /**
   * Limits the rate of reported turns. Turns beyond the limit are dropped.
   *
   * @param rate the maximum number of turns per second from each node; 10 by default, at most 1,000
   * @return the modified query
   */
  public TraceQuery withRate(int rate) {
    return with(request.toBuilder().setRate((int) checked(rate)));
  }

  /**
   * Ends the trace after a duration.
   *
   * @param time the duration; one minute by default, at most one hour
   * @return the modified query
   */
  public TraceQuery lasts(Duration time) {
    return with(request.toBuilder().setLastsMs(checked(time.toMillis())));
  }

  /**
   * Sets the size limit for traced arguments, replies and states. Larger values are omitted.
   *
   * @param bytes the limit; 4 KiB by default, at most 256 KiB
   * @return the modified query
   */
  public TraceQuery withValueBytes(int bytes) {
    return with(request.toBuilder().setValueBytes((int) checked(bytes)));
  }

  TraceTurnsRequest request(String system) {
    return request.toBuilder().setSystem(system).build();
  }

  private static TraceQuery with(TraceTurnsRequest.Builder changed) {
    return new TraceQuery(changed.build());
  }

  /** Rejects negative limits. The protocol's fields are unsigned, so the node would read them as huge numbers. */
  private static long checked(long limit) {
    if (limit < 0) {
      throw new IllegalArgumentException("a trace limit must not be negative");
    }
    return limit;
  }
}
