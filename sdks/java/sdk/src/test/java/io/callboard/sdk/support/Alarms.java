package io.callboard.sdk.support;

import static io.callboard.sdk.support.Handlers.noReply;

import io.callboard.sdk.Action;
import io.callboard.sdk.Context;
import io.callboard.sdk.JsonActor;
import io.callboard.sdk.Reply;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;

/** An actor with named timers, for tests with the kit and with nodes. */
public final class Alarms {
  /** Each call of RING so far, as "timer:argument". */
  public record Rung(List<String> calls) {}

  /** Sets a timer that calls RING with the note. */
  public record Alarm(String name, String note, long delayMs) {}

  public static final Action<Alarm, Void> SET = Action.json("set", Alarm.class, Void.class);
  public static final Action<String, Void> CANCEL = Action.json("cancel", String.class, Void.class);
  public static final Action<String, Void> RING = Action.json("ring", String.class, Void.class);
  public static final Action<Void, Rung> RUNG = Action.json("rung", Void.class, Rung.class);

  private Alarms() {}

  /** Returns a builder for the actor type, which a test may extend. */
  public static JsonActor.Builder<Rung> define() {
    return JsonActor.define("Alarms", Rung.class)
        .initial(() -> new Rung(new ArrayList<>()))
        .action(SET, Alarms::set)
        .action(CANCEL, noReply((context, name) -> context.cancelTimer(name)))
        .action(RING, noReply((context, note) -> context.state().calls().add(context.timer().orElse("none") + ":" + note)))
        .readOnly(RUNG, (context, none) -> Reply.of(context.state()));
  }

  /** Implements the action SET. */
  public static Reply<Void> set(Context<Rung> context, Alarm alarm) {
    context.setTimer(alarm.name(), context.self().action(RING).with(alarm.note()), Duration.ofMillis(alarm.delayMs()));
    return Reply.of(null);
  }
}
