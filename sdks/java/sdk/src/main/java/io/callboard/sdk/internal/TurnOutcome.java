package io.callboard.sdk.internal;

import io.callboard.host.v1.Workflow;
import io.callboard.type.v1.CallError;
import io.callboard.type.v1.Payload;
import java.util.Map;

/** How a turn ended. */
public sealed interface TurnOutcome {
  /**
   * The action returned normally.
   *
   * @param reply the encoded reply
   * @param state the encoded state after the turn; null if unchanged
   * @param tags the tags after the turn; null if unchanged
   * @param workflow the turn's side effects; null if there are none
   */
  record Replied(Payload reply, Payload state, Map<String, String> tags, Workflow workflow)
      implements TurnOutcome {}

  /**
   * The turn failed. The state and tags are unchanged.
   *
   * @param error the error for the caller
   * @param cause the underlying exception; null if there is none
   */
  record Failed(CallError error, Throwable cause) implements TurnOutcome {
    /**
     * Returns whether the action crashed or could not run, in which case the host logs the failure.
     *
     * @return false for errors that actions report on purpose
     */
    public boolean unexpected() {
      return error.getCrashed() || !error.getFromActor();
    }
  }

  /** The turn was cancelled. The state and tags are unchanged. */
  record Cancelled() implements TurnOutcome {}
}
