package io.callboard.sdk;

import com.google.protobuf.Any;
import io.callboard.sdk.internal.IncompleteErrors;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.TreeMap;

/**
 * The failure of a call. An error from the actor's own code is an {@link ActorError}. Any other {@code CallException}
 * means that Callboard rejected the call or could not complete it.
 */
public class CallException extends RuntimeException {
  private static final long serialVersionUID = 1L;

  private final ErrorCode code;
  private final String reason;
  private final RetryAdvice retry;
  private final Duration retryAfter;
  private final Map<String, String> metadata;
  private final transient List<Any> details;
  private Map<String, String> replyMetadata;

  /**
   * Creates an error.
   *
   * @param code the category of the failure
   * @param reason a stable, machine-readable identifier in UPPER_SNAKE_CASE
   * @param message a human-readable description: what failed, whether a retry is safe, and what to do
   * @param retry whether the call may be retried
   * @param retryAfter how long to wait before a retry; zero if unspecified
   * @param metadata key-value pairs that describe the error
   * @param details protobuf messages that describe the error
   */
  public CallException(
      ErrorCode code,
      String reason,
      String message,
      RetryAdvice retry,
      Duration retryAfter,
      Map<String, String> metadata,
      List<Any> details) {
    super(message);
    this.code = Objects.requireNonNull(code, "code");
    this.reason = Objects.requireNonNull(reason, "reason");
    this.retry = Objects.requireNonNull(retry, "retry");
    this.retryAfter = Objects.requireNonNull(retryAfter, "retryAfter");
    // The order of Map.copyOf differs between processes, and a workflow's replay must see the same one.
    this.metadata = Collections.unmodifiableMap(new TreeMap<>(Map.copyOf(metadata)));
    this.details = List.copyOf(details);
  }

  /**
   * Creates an error without metadata or details.
   *
   * @param code the category of the failure
   * @param reason a stable, machine-readable identifier in UPPER_SNAKE_CASE
   * @param message a human-readable description
   * @param retry whether the call may be retried
   */
  public CallException(ErrorCode code, String reason, String message, RetryAdvice retry) {
    this(code, reason, message, retry, Duration.ZERO, Map.of(), List.of());
  }

  /**
   * Returns the category of the failure.
   *
   * @return a {@code google.rpc} status code
   */
  public ErrorCode code() {
    return code;
  }

  /**
   * Returns the stable, machine-readable reason.
   *
   * @return the reason, for example {@code "MAILBOX_FULL"}
   */
  public String reason() {
    return reason;
  }

  /**
   * Returns whether the call may be retried. Before it throws this exception, the client has already made the retries
   * that were safe and fit within the timeout.
   *
   * @return the advice
   */
  public RetryAdvice retry() {
    return retry;
  }

  /**
   * Returns how long to wait before retrying the call.
   *
   * @return the delay, or zero if unspecified
   */
  public Duration retryAfter() {
    return retryAfter;
  }

  /**
   * Returns key-value pairs that describe the error, for example the limit that was exceeded.
   *
   * @return the metadata, never null
   */
  public Map<String, String> metadata() {
    return metadata;
  }

  /**
   * Returns the reply metadata that the action set before it failed.
   *
   * @return the reply metadata, never null
   */
  public Map<String, String> replyMetadata() {
    return replyMetadata == null ? Map.of() : replyMetadata;
  }

  /**
   * Attaches the reply metadata that arrived with this error. To send reply metadata from an
   * action, use {@link ReadContext#setReplyMetadata} instead.
   *
   * @param entries the reply metadata that arrived with the error
   * @return this exception
   */
  public CallException initReplyMetadata(Map<String, String> entries) {
    replyMetadata = Map.copyOf(entries);
    return this;
  }

  /**
   * Returns the protobuf detail messages that the actor's code attached.
   *
   * @return the details, never null
   */
  public List<Any> details() {
    return details == null ? List.of() : details;
  }

  /**
   * Returns whether the error comes from the actor's own code. Such an error is stored as the outcome of the call.
   *
   * @return false if Callboard rejected the call or could not complete it
   */
  public boolean fromActor() {
    return false;
  }

  /**
   * Returns whether the action failed with an unexpected exception. In that case, it is unknown which effects the
   * action had outside Callboard.
   *
   * @return false for an {@link ActorError} that the action threw deliberately
   */
  public boolean crashed() {
    return false;
  }

  @Override
  public Throwable getCause() {
    IncompleteErrors.onCauseRead(this);
    return super.getCause();
  }

  /** Returns the code, reason and message. */
  @Override
  public String toString() {
    return (code.name().equals(reason) ? reason : code + " " + reason) + ": " + getMessage();
  }
}
