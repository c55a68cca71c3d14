package io.callboard.conformance;

import com.fasterxml.jackson.annotation.JsonProperty;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import io.callboard.sdk.Action;
import io.callboard.sdk.ActorError;
import io.callboard.sdk.Context;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.JsonActor;
import io.callboard.sdk.ReadContext;
import io.callboard.sdk.Reply;
import io.callboard.sdk.RetryPolicy;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;

/** The type {@code ConformanceTyped} of tests/conformance.md. */
final class TypedActor {
  private TypedActor() {}

  record State(long count, Home home, List<Line> lines, Usual usual, Object any) {}

  record Home(String city) {}

  record Line(String name) {}

  record Edit(long add, String city, @JsonProperty("drop_line") boolean dropLine, Object any) {}

  record Seen(long count, Object any) {}

  record Again(String reason, @JsonProperty("pause_ms") long pauseMs) {}

  record Differing(List<String> argument, List<String> state) {}

  record Spoil(String where, String value) {}

  record Beat(long ms) {}

  record None() {}

  record Count(long count) {}

  private static final Action<Again, Void> AGAIN = Action.json("again", Again.class, Void.class);
  private static final Action<Beat, None> BEAT = Action.json("beat", Beat.class, None.class);

  static JsonActor<State> actor() {
    return JsonActor.define("ConformanceTyped", State.class)
        .initial(() -> new State(0, new Home(""), List.of(), null, null))
        .version(2, TypedActor::migrate)
        .outcomes(Duration.ofHours(24))
        .action(Action.json("edit", Edit.class, Seen.class), TypedActor::edit)
        .readOnly(
            Action.json("look", Void.class, Seen.class), (context, none) -> context.reply(seen(context.state())))
        .readOnly(Action.json("meddle", Void.class, Integer.class), TypedActor::meddle)
        .action(AGAIN, TypedActor::again)
        .retry(
            AGAIN,
            RetryPolicy.DEFAULT
                .withAttempts(5)
                .withPause(Duration.ofSeconds(2), Duration.ofSeconds(30))
                .withReasons("BUSY"))
        .action(Action.json("usual", Void.class, Usual.class), TypedActor::usual)
        .readOnly(Action.json("differ", Usual.class, Differing.class), TypedActor::differ)
        .action(Action.json("spoil", Spoil.class, Object.class), TypedActor::spoil)
        .action(BEAT, TypedActor::beat)
        .turnTimeout(BEAT, Duration.ofMinutes(5))
        .action(Action.json("leave", Void.class, Count.class), TypedActor::leave)
        .build();
  }

  private static JsonNode migrate(JsonNode state, int version) {
    ObjectNode today = (ObjectNode) state;
    JsonNode count = today.remove(version == 0 ? "total" : "sum");
    if (count == null) {
      throw new IllegalArgumentException("a state of version " + version + " without its count");
    }
    today.set("count", count);
    if (!today.has("home")) {
      today.putObject("home").put("city", "");
    }
    if (!today.has("lines")) {
      today.putArray("lines");
    }
    return today;
  }

  private static Seen seen(State state) {
    return new Seen(state.count(), state.any());
  }

  @SuppressWarnings("unchecked") // This action is only called when the field holds a list.
  private static Reply<Integer> meddle(ReadContext<State> context, Void none) {
    List<Object> list = (List<Object>) context.state().any();
    list.add(0);
    return context.reply(list.size());
  }

  private static Reply<Seen> edit(Context<State> context, Edit edit) {
    State next =
        context.update(
            state ->
                new State(
                    state.count() + edit.add(),
                    edit.city() == null ? state.home() : new Home(edit.city()),
                    edit.dropLine() ? state.lines().subList(1, state.lines().size()) : state.lines(),
                    state.usual(),
                    edit.any() == null ? state.any() : edit.any()));
    return context.reply(seen(next));
  }

  private static void add(Context<State> context, long amount) {
    context.update(
        state -> new State(state.count() + amount, state.home(), state.lines(), state.usual(), state.any()));
  }

  private static Reply<Void> again(Context<State> context, Again again) {
    add(context, 1000);
    throw new ActorError(ErrorCode.UNAVAILABLE, again.reason(), "not now")
        .tryAgain(Duration.ofMillis(again.pauseMs()));
  }

  private static Reply<Usual> usual(Context<State> context, Void none) {
    context.update(
        state -> new State(state.count(), state.home(), state.lines(), Usual.VALUES, state.any()));
    return context.reply(Usual.VALUES);
  }

  private static Reply<Differing> differ(ReadContext<State> context, Usual argument) {
    return context.reply(new Differing(Usual.differing(argument), Usual.differing(context.state().usual())));
  }

  private static Reply<Object> spoil(Context<State> context, Spoil spoil) {
    Object value = spoil.value().equals("nan") ? (Object) Double.NaN : Instant.now();
    Object spoilt = Map.of("list", List.of(0, 1, Map.of("price", value)));
    if (spoil.where().equals("reply")) {
      return context.reply(spoilt);
    }
    context.update(state -> new State(state.count(), state.home(), state.lines(), state.usual(), spoilt));
    return context.reply((Object) null);
  }

  private static Reply<None> beat(Context<State> context, Beat beat) {
    long end = System.nanoTime() + beat.ms() * 1_000_000;
    while (System.nanoTime() < end) {
      context.heartbeat();
      context.cancellation().sleep(Duration.ofMillis(50));
    }
    return context.reply(new None());
  }

  private static Reply<Count> leave(Context<State> context, Void none) {
    add(context, 1);
    context.delete();
    return context.reply(new Count(context.state().count()));
  }
}
