package io.callboard.sdk;

import com.google.protobuf.Any;
import com.google.protobuf.Message;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/**
 * An application error that an action reports to its caller. Throwing it from an action discards the turn's changes.
 * The caller receives the code, reason, message and details unchanged. A retry with the same request id receives the
 * same error.
 *
 * <p>A workflow can catch a subclass that its step or child has thrown, with its fields. Methods that return a copy do
 * not keep the subclass.
 */
public class ActorError extends CallException {
  private static final long serialVersionUID = 1L;

  private final boolean crashed;

  /**
   * Creates an error.
   *
   * @param code the category of the failure
   * @param reason a stable, machine-readable identifier in UPPER_SNAKE_CASE, for example {@code "INSUFFICIENT_FUNDS"}
   * @param message a human-readable description
   */
  public ActorError(ErrorCode code, String reason, String message) {
    this(code, reason, message, Map.of(), List.of());
  }

  /**
   * Creates an error with metadata and details.
   *
   * @param code the category of the failure
   * @param reason a stable, machine-readable identifier in UPPER_SNAKE_CASE
   * @param message a human-readable description
   * @param metadata key-value pairs that describe the error
   * @param details protobuf messages that describe the error
   */
  public ActorError(
      ErrorCode code, String reason, String message, Map<String, String> metadata, List<Any> details) {
    this(code, reason, message, RetryAdvice.NEVER, Duration.ZERO, metadata, details, false);
  }

  private ActorError(
      ErrorCode code,
      String reason,
      String message,
      RetryAdvice retry,
      Duration retryAfter,
      Map<String, String> metadata,
      List<Any> details,
      boolean crashed) {
    super(code, reason, message, retry, retryAfter, metadata, details);
    this.crashed = crashed;
  }

  /**
   * Returns a copy of this error that is marked as retryable. Clients retry the call within their timeout. The node
   * retries one-way calls according to the action's {@link RetryPolicy}.
   *
   * @return a new error
   */
  public ActorError tryAgain() {
    return tryAgain(Duration.ZERO);
  }

  /**
   * Returns a copy of this error that is marked as retryable after a delay.
   *
   * <p>If this error is a crash (see {@link #crashed}), the copy omits its message, metadata and
   * details. Those fields describe an unexpected exception, and must not be shown to callers.
   *
   * @param pause the minimum delay before the retry
   * @return a new error
   */
  public ActorError tryAgain(Duration pause) {
    if (crashed) {
      String message = "an action failed with an unexpected error; see the host's log for the cause";
      return new ActorError(code(), reason(), message, RetryAdvice.SAFE, pause, Map.of(), List.of(), false);
    }
    return new ActorError(code(), reason(), getMessage(), RetryAdvice.SAFE, pause, metadata(), details(), false);
  }

  /**
   * Returns a copy of this error that is marked as {@link #crashed}. Use it in test stubs to simulate an action that
   * threw an unexpected exception.
   *
   * @return a new error
   */
  public ActorError asCrash() {
    return new ActorError(
        code(), reason(), getMessage(), RetryAdvice.NEVER, Duration.ZERO, metadata(), details(), true);
  }

  /**
   * Returns a copy of this error with an additional metadata entry.
   *
   * @param name the name of the entry
   * @param value the value of the entry
   * @return a new error
   */
  public ActorError with(String name, String value) {
    Map<String, String> facts = new HashMap<>(metadata());
    facts.put(name, value);
    return new ActorError(code(), reason(), getMessage(), retry(), retryAfter(), facts, details(), crashed);
  }

  /**
   * Returns a copy of this error with an additional detail message.
   *
   * @param detail any protobuf message
   * @return a new error
   */
  public ActorError with(Message detail) {
    List<Any> all = new ArrayList<>(details());
    all.add(Any.pack(detail));
    return new ActorError(code(), reason(), getMessage(), retry(), retryAfter(), metadata(), all, crashed);
  }

  @Override
  public boolean crashed() {
    return crashed;
  }

  /** Returns true, because the error comes from the actor's own code. */
  @Override
  public boolean fromActor() {
    return true;
  }
}
