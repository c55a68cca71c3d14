package io.callboard.conformance;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import io.callboard.sdk.Action;
import io.callboard.sdk.JsonActor;
import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/** The type {@code ConformanceSecond} of tests/conformance.md. */
final class SecondActor {
  private static final Action<Event, Boolean> RECORD = Action.json("record", Event.class, Boolean.class);
  private static final Action<Object, Summary> REMIND = Action.json("remind", Object.class, Summary.class);

  private SecondActor() {}

  record Event(String name) {}

  record State(String title, int limit, Map<String, Integer> counts, List<Event> events, int reminders) {}

  record Summary(String title, int limit, Map<String, Integer> counts, int reminders, List<String> names) {}

  static JsonActor<State> actor() {
    return JsonActor.define("ConformanceSecond", State.class)
        .initial(() -> new State("", 2, Map.of(), List.of(), 0))
        .fillMissing()
        .version(1, SecondActor::migrate)
        .action(
            RECORD,
            (context, event) -> {
              context.update(state -> withEvent(state, event));
              context.setTimer("reminder", context.self().action(REMIND).with(null), Duration.ofHours(1));
              return context.reply(true);
            })
        .action(
            REMIND,
            (context, none) -> {
              State next = context.update(old -> new State(old.title(), old.limit(), old.counts(), old.events(), old.reminders() + 1));
              List<String> names = next.events().stream().map(Event::name).toList();
              return context.reply(new Summary(next.title(), next.limit(), next.counts(), next.reminders(), names));
            })
        .build();
  }

  private static State withEvent(State state, Event event) {
    Map<String, Integer> counts = new LinkedHashMap<>(state.counts());
    counts.merge(event.name(), 1, Integer::sum);
    List<Event> events = new ArrayList<>(state.events());
    events.add(event);
    List<Event> newest = events.subList(Math.max(0, events.size() - state.limit()), events.size());
    return new State(state.title(), state.limit(), counts, newest, state.reminders());
  }

  private static JsonNode migrate(JsonNode stored, int version) {
    ObjectNode state = (ObjectNode) stored;
    return state.set("title", state.remove("name"));
  }
}
