package io.callboard.sdk;

import java.time.Duration;
import java.time.Instant;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.function.Consumer;

/** The options of a call. Immutable; each {@code with} method returns a modified copy. */
public final class CallOptions {
  /**
   * The defaults: the client's timeout (30 seconds unless configured), a generated request id, no metadata, and retries
   * when they are safe.
   */
  public static final CallOptions DEFAULT = 
      new CallOptions(null, null, null, Map.of(), true, Duration.ZERO, null, null);

  private final Duration timeout;
  private final String idempotencyKey;
  private final Instant createdAt;
  private final Map<String, String> metadata;
  private final boolean retry;
  private final Duration delay;
  private final Instant at;
  private final Consumer<Map<String, String>> listener;

  private CallOptions(
      Duration timeout,
      String idempotencyKey,
      Instant createdAt,
      Map<String, String> metadata,
      boolean retry,
      Duration delay,
      Instant at,
      Consumer<Map<String, String>> listener) {
    this.timeout = timeout;
    this.idempotencyKey = idempotencyKey;
    this.createdAt = createdAt;
    this.metadata = metadata;
    this.retry = retry;
    this.delay = delay;
    this.at = at;
    this.listener = listener;
  }

  /**
   * Sets how long to wait for the reply, or for a whole stream, including retries.
   *
   * @param timeout a positive duration
   * @return the modified options
   */
  public CallOptions withTimeout(Duration timeout) {
    if (timeout.isNegative() || timeout.isZero()) {
      throw new IllegalArgumentException("a timeout must be positive, got " + timeout);
    }
    return new CallOptions(timeout, idempotencyKey, createdAt, metadata, retry, delay, at, listener);
  }

  /**
   * Sets the idempotency key, which is used as the request id. An actor applies an action at most once per idempotency
   * key: repeating a call with the same key and argument returns the outcome of the first call.
   *
   * <p>Do not set an idempotency key on a call that an action makes through its context. Such a call gets its request
   * id from the turn.
   *
   * @param key the idempotency key, which must be 1 to 128 bytes long
   * @return the modified options
   */
  public CallOptions withIdempotencyKey(String key) {
    Objects.requireNonNull(key, "key");
    return new CallOptions(timeout, key, createdAt, metadata, retry, delay, at, listener);
  }

  /**
   * Sets the time at which the call was first made. Use this when you repeat a call with its original idempotency key
   * after a restart. If the call is so old that its outcome may have expired, it is rejected with REQUEST_EXPIRED
   * instead of running twice.
   *
   * @param createdAt the time of the first attempt
   * @return the modified options
   */
  public CallOptions withCreatedAt(Instant createdAt) {
    Objects.requireNonNull(createdAt, "createdAt");
    return new CallOptions(timeout, idempotencyKey, createdAt, metadata, retry, delay, at, listener);
  }

  /**
   * Sets key-value pairs that are sent with the call.
   *
   * @param metadata the key-value pairs, at most 64 entries and 8 KiB in total
   * @return the modified options
   */
  public CallOptions withMetadata(Map<String, String> metadata) {
    return new CallOptions(timeout, idempotencyKey, createdAt, Map.copyOf(metadata), retry, delay, at, listener);
  }

  /**
   * Enables or disables automatic retries.
   *
   * @param retry false to send the call only once
   * @return the modified options
   */
  public CallOptions withRetry(boolean retry) {
    return new CallOptions(timeout, idempotencyKey, createdAt, metadata, retry, delay, at, listener);
  }

  /**
   * Sets how long to delay the call after the node accepts it. The option is valid only with {@link Client#tell}, and
   * replaces any due time set with {@link #withAt}.
   *
   * @param delay the delay
   * @return the modified options
   */
  public CallOptions withDelay(Duration delay) {
    if (delay.isNegative()) {
      throw new IllegalArgumentException("a delay must not be negative, got " + delay);
    }
    return new CallOptions(timeout, idempotencyKey, createdAt, metadata, retry, delay, null, listener);
  }

  /**
   * Schedules the call for a point in time. Only valid with {@link Client#tell}. Replaces any delay set with
   * {@link #withDelay}.
   *
   * @param at the due time; if it is in the past, the call is made immediately
   * @return the modified options
   */
  public CallOptions withAt(Instant at) {
    Objects.requireNonNull(at, "at");
    return new CallOptions(timeout, idempotencyKey, createdAt, metadata, retry, Duration.ZERO, at, listener);
  }

  /**
   * Sets a listener for reply metadata, which an action can attach to its reply. The listener runs before the reply is
   * returned. For a stream, the listener runs before the first message and again at the end.
   *
   * <p>If the call fails, read the metadata from {@link CallException#replyMetadata} instead. A
   * call that an action makes through its context cannot have a listener.
   *
   * @param listener the listener, for example {@code headers::putAll}
   * @return the modified options
   */
  public CallOptions withReplyMetadataListener(Consumer<Map<String, String>> listener) {
    Objects.requireNonNull(listener, "listener");
    return new CallOptions(timeout, idempotencyKey, createdAt, metadata, retry, delay, at, listener);
  }

  /**
   * Returns the listener for reply metadata.
   *
   * @return the listener, or empty if none is set
   */
  public Optional<Consumer<Map<String, String>>> replyMetadataListener() {
    return Optional.ofNullable(listener);
  }

  /**
   * Returns the timeout.
   *
   * @return the timeout, or empty for the default
   */
  public Optional<Duration> timeout() {
    return Optional.ofNullable(timeout);
  }

  /**
   * Returns the idempotency key.
   *
   * @return the key, or empty if a request id is generated
   */
  public Optional<String> idempotencyKey() {
    return Optional.ofNullable(idempotencyKey);
  }

  /**
   * Returns the time at which the call was first made.
   *
   * @return the time, or empty for the current time
   */
  public Optional<Instant> createdAt() {
    return Optional.ofNullable(createdAt);
  }

  /**
   * Returns the key-value pairs that are sent with the call.
   *
   * @return the metadata, never null
   */
  public Map<String, String> metadata() {
    return metadata;
  }

  /**
   * Returns whether the SDK retries the call when that is safe.
   *
   * @return true by default
   */
  public boolean retry() {
    return retry;
  }

  /**
   * Returns the delay of the call.
   *
   * @return the delay, or zero if there is none
   */
  public Duration delay() {
    return delay;
  }

  /**
   * Returns the due time of the call.
   *
   * @return the time, or empty if the call is made immediately or after {@link #delay}
   */
  public Optional<Instant> at() {
    return Optional.ofNullable(at);
  }

  /** Throws if a delay or due time is set. Neither is allowed for a call that waits for its reply. */
  void checkNotDelayed() {
    if (at != null || !delay.isZero()) {
      throw new IllegalArgumentException("a call that waits for its reply cannot have a delay or a due time; use tell instead");
    }
  }
}
