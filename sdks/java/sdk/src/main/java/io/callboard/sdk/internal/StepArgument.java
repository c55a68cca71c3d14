package io.callboard.sdk.internal;

import io.callboard.sdk.StepContext;
import io.callboard.sdk.Workflow;
import io.callboard.sdk.internal.json.CanonicalJson;
import io.callboard.type.v1.Payload;

/** The argument of a step. The body runs later, and not in a replay, so it must not share a mutable value with the function. */
public final class StepArgument<A> {
  private final Payload digest;
  private final A snapshot;
  private final boolean isCopyExact;

  /** Records the current content of the value. */
  public StepArgument(A value) {
    digest = CanonicalJson.digest(value);
    A copy = ArgumentCopier.copy(value);
    // The constructor of a record may transform its arguments.
    isCopyExact = copy == value || hasDigest(copy);
    snapshot = isCopyExact ? copy : value;
  }

  /** Returns the fingerprint for the journal. */
  public Payload digest() {
    return digest;
  }

  /** Returns a body that gives each attempt a copy, and warns if a shared part has changed. */
  public <T> Workflow.Body<StepContext, T> bind(WorkflowExecution execution, String name, Workflow.ArgumentBody<A, T> body) {
    return step -> {
      try {
        return body.run(step, isCopyExact ? ArgumentCopier.copy(snapshot) : snapshot);
      } finally {
        if (!hasDigest(snapshot)) {
          execution.requests.scheduler.locked(() -> execution.requests.notices.argumentChanged(name));
        }
      }
    };
  }

  private boolean hasDigest(A value) {
    try {
      return CanonicalJson.digest(value).equals(digest);
    } catch (RuntimeException | StackOverflowError noLongerEncodable) {
      return false;
    }
  }
}
