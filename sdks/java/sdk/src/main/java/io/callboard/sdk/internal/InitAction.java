package io.callboard.sdk.internal;

import io.callboard.sdk.ActorDefinition;
import io.callboard.sdk.internal.json.JsonCodec;
import java.util.List;

/** Checks the init action, which the node runs without an argument each time it activates an actor. */
public final class InitAction {
  /** The names that mark an action as the init action. */
  public static final List<String> NAMES = List.of("init", "Init", "setup", "Setup");

  private static final System.Logger LOG = new EscapingLogger("io.callboard.host");

  private InitAction() {}

  /**
   * Warns if an action has probably become the init action by accident. This is assumed if the
   * action takes an argument or is named setup.
   */
  static void warn(ActorDefinition<?, ?> definition) {
    for (String name : NAMES) {
      var binding = definition.binding(name);
      if (binding == null) {
        continue;
      }
      if (binding.action().input() instanceof JsonCodec<?> json && !json.isNothing()) {
        LOG.log(
            System.Logger.Level.WARNING,
            "actor type {0}: the action {1} runs automatically on each activation, with a null "
                + "argument; if you want to call it yourself, rename it, for example to open",
            definition.name(),
            name);
      } else if (name.equalsIgnoreCase("setup")) {
        LOG.log(
            System.Logger.Level.WARNING,
            "actor type {0}: the action {1} runs automatically on each activation, before any call; "
                + "name it init if that is intended, or choose another name if it should run only when called",
            definition.name(),
            name);
      }
    }
  }
}
