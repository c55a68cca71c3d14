package io.callboard.sdk.internal;

import io.callboard.host.v1.Register;
import io.callboard.sdk.ErrorCode;
import io.callboard.type.v1.ActionDefinition;
import io.callboard.type.v1.ActorTypeDefinition;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;

/**
 * Keeps a host from using features that its node would silently ignore.
 *
 * @param protocolMinor the node's minor version of the host protocol
 */
record NodeFeatures(int protocolMinor) {
  /** The version that added internal actions and named timers. */
  private static final int MINOR_NEEDED = 1;

  /** Returns why these types cannot be registered with the node, or empty if they can. */
  Optional<String> unsupported(Register register) {
    List<String> internal = new ArrayList<>();
    for (ActorTypeDefinition type : register.getTypesList()) {
      for (ActionDefinition action : type.getActionsList()) {
        if (action.getInternal()) {
          internal.add(type.getName() + "." + action.getName());
        }
      }
    }
    if (protocolMinor >= MINOR_NEEDED || internal.isEmpty()) {
      return Optional.empty();
    }
    return Optional.of(
        "the node does not support internal actions, and would let any caller run " + String.join(", ", internal)
            + ". Nothing was registered; upgrade the node");
  }

  /** Returns the outcome, or a failure if it sets timers that the node would ignore. */
  TurnOutcome supported(TurnOutcome outcome) {
    if (protocolMinor < MINOR_NEEDED
        && outcome instanceof TurnOutcome.Replied replied
        && replied.workflow() != null
        && replied.workflow().getTimersCount() > 0) {
      String message = "the node does not support named timers. The turn was discarded; upgrade the node";
      return new TurnOutcome.Failed(Wire.refusal(ErrorCode.FAILED_PRECONDITION, "PROTOCOL_VERSION", message), null);
    }
    return outcome;
  }
}
