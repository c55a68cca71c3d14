package io.callboard.sdk.testkit;

import io.callboard.sdk.ActorId;
import io.callboard.sdk.internal.Principals;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;

/**
 * The options of a call in a test. Immutable; each {@code with} method returns a modified copy.
 *
 * @param requestId the request id; null to generate one. Repeating an id returns the outcome of the first call
 * @param attempt the attempt number, starting at 1
 * @param caller the calling actor; null for a call from a client
 * @param principal the principal of the original caller, such as {@code key:web}; null if it is unknown
 * @param metadata key-value pairs that are sent with the call
 * @param cancelled whether the turn is cancelled before the action starts
 * @param fault the failure to inject
 */
public record TestCall(
    String requestId,
    int attempt,
    ActorId caller,
    String principal,
    Map<String, String> metadata,
    boolean cancelled,
    Fault fault) {
  private static final TestCall PLAIN = new TestCall(null, 1, null, null, Map.of(), false, Fault.NONE);

  /** Validates the options and copies the metadata. */
  public TestCall {
    if (attempt < 1) {
      throw new IllegalArgumentException("the attempt number must be at least 1, got " + attempt);
    }
    metadata = Map.copyOf(metadata);
    Objects.requireNonNull(fault, "fault");
  }

  /**
   * Creates options without a principal.
   *
   * @param requestId the request id; null to generate one
   * @param attempt the attempt number, starting at 1
   * @param caller the calling actor; null for a call from a client
   * @param metadata key-value pairs that are sent with the call
   * @param cancelled whether the turn is cancelled before the action starts
   * @param fault the failure to inject
   */
  public TestCall(
      String requestId, int attempt, ActorId caller, Map<String, String> metadata, boolean cancelled, Fault fault) {
    this(requestId, attempt, caller, null, metadata, cancelled, fault);
  }

  /**
   * Returns the default options: a generated request id, the first attempt, and no calling actor.
   *
   * @return the options
   */
  public static TestCall plain() {
    return PLAIN;
  }

  /**
   * Sets the request id.
   *
   * @param id the id
   * @return the modified copy
   */
  public TestCall withRequestId(String id) {
    return new TestCall(id, attempt, caller, principal, metadata, cancelled, fault);
  }

  /**
   * Sets the attempt number that the action sees.
   *
   * @param number the attempt number, starting at 1
   * @return the modified copy
   */
  public TestCall withAttempt(int number) {
    return new TestCall(requestId, number, caller, principal, metadata, cancelled, fault);
  }

  /**
   * Sets the calling actor. A call that has a calling actor may run an internal action.
   *
   * @param actor the calling actor
   * @return the modified copy
   */
  public TestCall withCaller(ActorId actor) {
    return new TestCall(requestId, attempt, actor, principal, metadata, cancelled, fault);
  }

  /**
   * Sets the principal of the original caller, to test an actor's own authorization rules. Calls that the turn makes
   * inherit the principal.
   *
   * @param name the principal, such as {@code key:web}, {@code cert:CN} or {@code jwt:alice}
   * @return the modified copy
   */
  public TestCall withPrincipal(String name) {
    return new TestCall(requestId, attempt, caller, name, metadata, cancelled, fault);
  }

  /**
   * Sets the metadata.
   *
   * @param text key-value pairs that are sent with the call
   * @return the modified copy
   */
  public TestCall withMetadata(Map<String, String> text) {
    return new TestCall(requestId, attempt, caller, principal, text, cancelled, fault);
  }

  /**
   * Cancels the turn before the action starts.
   *
   * @return the modified copy
   */
  public TestCall withCancellation() {
    return new TestCall(requestId, attempt, caller, principal, metadata, true, fault);
  }

  /**
   * Injects a failure.
   *
   * @param what the failure
   * @return the modified copy
   */
  public TestCall withFault(Fault what) {
    return new TestCall(requestId, attempt, caller, principal, metadata, cancelled, what);
  }

  /** Returns the metadata as a node would send it to the host, including the principal. */
  Map<String, String> sent() {
    return Principals.with(metadata, Optional.ofNullable(principal));
  }
}
