package io.callboard.sdk.internal;

import io.callboard.sdk.ActorDefinition;
import io.callboard.sdk.ActorSettings;
import io.callboard.sdk.Query;
import io.callboard.sdk.QuerySettings;
import java.util.HashSet;
import java.util.Set;

/** Checks that a type has the actions and queries that its settings refer to. */
public record SettingsCheck(ActorDefinition<?, ?> definition) {
  /** Throws IllegalStateException for the first name that the type lacks. */
  public void run(ActorSettings settings) {
    settings.timers().forEach(timer -> requireAction("a timer", timer.action()));
    settings.subscriptions().forEach(subscribed -> requireAction("channel " + subscribed.channel(), subscribed.action()));
    settings.queries().sources().forEach(source -> requireAction("source " + source.type(), source.action()));
    Set<String> queries = new HashSet<>();
    for (QuerySettings.Declared declared : settings.queries().queries()) {
      Query<?, ?> query = declared.query();
      if (!query.type().equals(definition.name())) {
        throw new IllegalStateException("actor type " + definition.name() + " cannot declare query " + query.name() + " of " + query.type());
      }
      queries.add(query.name());
    }
    settings.actions().keySet().forEach(action -> requireAction("a retry policy, turn timeout or internal setting", action));
    settings.tools().keySet().stream().filter(name -> !queries.contains(name)).forEach(name -> requireAction("a tool, and no such query", name));
  }

  private void requireAction(String user, String action) {
    if (definition.binding(action) == null) {
      throw new IllegalStateException(
          "actor type " + definition.name() + " has no action \"" + action + "\" for " + user + "; its actions are "
              + definition.bindings().stream().map(binding -> binding.action().name()).toList());
    }
  }
}
