package io.callboard.sdk.internal;

import io.callboard.host.v1.Register;
import io.callboard.options.v1.Options;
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
  private static final int MINOR_WITH_TIMERS = 1;
  /** The version that added indexes, queries, projections and logs. */
  private static final int MINOR_WITH_QUERIES = 2;
  private static final int MINOR_WITH_WORKFLOWS = 3;
  /** The version that added resumable streams and call history. Tools do not need it, because older nodes ignore them. */
  private static final int MINOR_WITH_STREAMS = 4;
  private static final int MINOR_WITH_UPDATES = 5;

  /** Returns whether the node accepts updates of steps, custom statuses and releases of permits. */
  boolean hasUpdates() {
    return protocolMinor >= MINOR_WITH_UPDATES;
  }

  /** Returns why these types cannot be registered with the node, or empty if they can. */
  Optional<String> unsupported(Register register) {
    List<String> workflows = register.getTypesList().stream().filter(ActorTypeDefinition::hasWorkflow).map(ActorTypeDefinition::getName).toList();
    if (protocolMinor < MINOR_WITH_WORKFLOWS && !workflows.isEmpty()) {
      return Optional.of("the node does not support workflows (" + String.join(", ", workflows) + "). Nothing was registered; upgrade the node");
    }
    List<String> declaring = protocolMinor < MINOR_WITH_QUERIES ? QueryDeclarations.declaringTypes(register) : List.of();
    if (!declaring.isEmpty()) {
      return Optional.of(
          "the node does not support the indexes, queries, sources or log settings of " + String.join(", ", declaring)
              + ". Nothing was registered; upgrade the node");
    }
    List<String> recording = protocolMinor < MINOR_WITH_STREAMS ? typesWithStreamsOrHistory(register) : List.of();
    if (!recording.isEmpty()) {
      return Optional.of(
          "the node does not support the resumable streams or call history of " + String.join(", ", recording)
              + ". Nothing was registered; upgrade the node");
    }
    List<String> internal = new ArrayList<>();
    for (ActorTypeDefinition type : register.getTypesList()) {
      for (ActionDefinition action : type.getActionsList()) {
        if (action.getInternal()) {
          internal.add(type.getName() + "." + action.getName());
        }
      }
    }
    if (protocolMinor >= MINOR_WITH_TIMERS || internal.isEmpty()) {
      return Optional.empty();
    }
    return Optional.of(
        "the node does not support internal actions, and would let any caller run " + String.join(", ", internal)
            + ". Nothing was registered; upgrade the node");
  }

  private static List<String> typesWithStreamsOrHistory(Register register) {
    List<String> services =
        QueryDeclarations.services(register.getDescriptorSet(), service ->
            service.getOptions().getExtension(Options.actor).hasCallHistory() || service.getOptions().getExtension(Options.workflow).hasCallHistory());
    return register.getTypesList().stream()
        .filter(type -> type.hasStream() || type.hasCallHistory() || services.contains(type.getService()))
        .map(ActorTypeDefinition::getName)
        .toList();
  }

  /** Returns the outcome, or a failure if it has timers or log entries that the node would ignore. */
  TurnOutcome supported(TurnOutcome outcome) {
    if (outcome instanceof TurnOutcome.Replied replied && replied.workflow() != null) {
      if (protocolMinor < MINOR_WITH_TIMERS && replied.workflow().getTimersCount() > 0) {
        return discarded("named timers");
      }
      if (protocolMinor < MINOR_WITH_QUERIES && replied.workflow().getLogCount() > 0) {
        return discarded("logs");
      }
    }
    return outcome;
  }

  private static TurnOutcome discarded(String feature) {
    String message = "the node does not support " + feature + ". The turn was discarded; upgrade the node";
    return new TurnOutcome.Failed(Wire.refusal(ErrorCode.FAILED_PRECONDITION, "PROTOCOL_VERSION", message), null);
  }
}
