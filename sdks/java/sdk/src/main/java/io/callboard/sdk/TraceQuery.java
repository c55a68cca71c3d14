package io.callboard.sdk;

import io.callboard.control.v1.TraceTurnsRequest;
import java.time.Duration;

/** Which turns {@link Client#trace} follows, and its limits: {@code TraceQuery.of("Cart").onlyErrors()}. Immutable. */
public final class TraceQuery {
  private final TraceTurnsRequest request;

  private TraceQuery(TraceTurnsRequest request) {
    this.request = request;
  }

  /**
   * All turns of a type, within the default limits.
   *
   * @param type its name
   * @return the query
   */
  public static TraceQuery of(String type) {
    return with(TraceTurnsRequest.newBuilder().setType(type));
  }

  /**
   * Only turns of one actor.
   *
   * @param key its key
   * @return the changed query
   */
  public TraceQuery withKey(String key) {
    return with(request.toBuilder().setKey(key));
  }

  /**
   * Only turns of one action.
   *
   * @param action its name
   * @return the changed query
   */
  public TraceQuery withAction(String action) {
    return with(request.toBuilder().setAction(action));
  }

  /**
   * Only turns that failed.
   *
   * @return the changed query
   */
  public TraceQuery onlyErrors() {
    return with(request.toBuilder().setErrors(true));
  }

  /**
   * Only slow turns.
   *
   * @param time what their wait, host and commit times add up to at least
   * @return the changed query
   */
  public TraceQuery slowerThan(Duration time) {
    return with(request.toBuilder().setSlowerThanMicros(checked(time.toNanos() / 1_000)));
  }

  /**
   * With arguments, replies and states.
   *
   * @return the changed query
   */
  public TraceQuery withValues() {
    return with(request.toBuilder().setValues(true));
  }

  /**
   * Ends after so many turns.
   *
   * @param count 100 by default, at most 100,000
   * @return the changed query
   */
  public TraceQuery withCount(int count) {
    return with(request.toBuilder().setCount((int) checked(count)));
  }

  /**
   * Leaves out what comes faster than so many turns a second at a node.
   *
   * @param rate 10 by default, at most 1,000
   * @return the changed query
   */
  public TraceQuery withRate(int rate) {
    return with(request.toBuilder().setRate((int) checked(rate)));
  }

  /**
   * Ends after a time.
   *
   * @param time a minute by default, at most an hour
   * @return the changed query
   */
  public TraceQuery lasts(Duration time) {
    return with(request.toBuilder().setLastsMs(checked(time.toMillis())));
  }

  /**
   * Cuts values that are larger.
   *
   * @param bytes 4 KiB by default, at most 256 KiB
   * @return the changed query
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

  /** The protocol has no signs: what is negative would be huge. */
  private static long checked(long limit) {
    if (limit < 0) {
      throw new IllegalArgumentException("a limit of a trace is not negative");
    }
    return limit;
  }
}
