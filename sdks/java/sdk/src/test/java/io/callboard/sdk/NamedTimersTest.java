package io.callboard.sdk;

import static io.callboard.sdk.support.Alarms.CANCEL;
import static io.callboard.sdk.support.Alarms.RING;
import static io.callboard.sdk.support.Alarms.RUNG;
import static io.callboard.sdk.support.Alarms.SET;
import static io.callboard.sdk.support.Errors.assertFails;
import static io.callboard.sdk.support.Handlers.noReply;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.host.v1.TurnResult;
import io.callboard.sdk.support.Alarms;
import io.callboard.sdk.support.Alarms.Alarm;
import io.callboard.sdk.support.Alarms.Rung;
import io.callboard.sdk.support.FakeNode;
import io.callboard.sdk.support.FakeSession;
import io.callboard.sdk.testkit.PendingTimer;
import io.callboard.sdk.testkit.TestCall;
import io.callboard.sdk.testkit.TestKit;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import org.junit.jupiter.api.Test;

/** Tests named timers in the test kit, and against a node that does not support them. */
class NamedTimersTest {
  private static final Action<Void, Void> SCRIPT = Action.json("script", Void.class, Void.class);

  private Consumer<Context<Rung>> script;
  private TestKit<Rung> kit = TestKit.of(scripted().build(), "a");

  private JsonActor.Builder<Rung> scripted() {
    return Alarms.define()
        .action(SCRIPT, noReply((context, none) -> script.accept(context)));
  }

  private void turn(Consumer<Context<Rung>> code) {
    script = code;
    kit.call(SCRIPT, null);
  }

  private void assertRefused(String text, Consumer<Context<Rung>> code) {
    String message = assertThrows(CallException.class, () -> turn(code)).getMessage();
    assertTrue(message.contains(text), message);
  }

  private List<String> pending() {
    return kit.pendingTimers().stream().map(PendingTimer::name).toList();
  }

  @Test
  void timersRunOnceByDueTimeAndSurviveRestarts() {
    Instant noon = kit.clock().instant().plus(Duration.ofHours(12));
    turn(context -> context.setTimer("late", context.self().action(RING).with("b"), noon));
    kit.call(SET, new Alarm("early", "a", 1_000));
    assertEquals(List.of("early", "late"), pending());
    assertEquals(noon, kit.pendingTimers().get(1).at());
    assertEquals("b", kit.pendingTimers().get(1).argument(RING));
    kit.restart();
    kit.clock().advance(Duration.ofDays(2));
    assertEquals(List.of("early:a", "late:b"), kit.state().calls());
    assertEquals(List.of(), pending());
  }

  @Test
  void aTimerThatIsAlreadyDueCanBeReplacedOrCancelled() {
    kit.call(SET, new Alarm("replaced", "old", 0));
    kit.call(SET, new Alarm("cancelled", "never", 0));
    kit.call(SET, new Alarm("replaced", "new", 5));
    kit.call(CANCEL, "cancelled");
    kit.call(CANCEL, "unknown");
    kit.clock().advance(Duration.ofSeconds(1));
    assertEquals(List.of("replaced:new"), kit.state().calls());
  }

  @Test
  void aFailedTurnChangesNoTimerAndDeletionCancelsAll() {
    kit.call(SET, new Alarm("kept", "a", 5));
    assertRefused(
        "broken",
        context -> {
          context.cancelTimer("kept");
          Alarms.set(context, new Alarm("lost", "b", 5));
          throw new IllegalStateException("broken");
        });
    assertEquals(List.of("kept"), pending());
    turn(
        context -> {
          context.delete();
          Alarms.set(context, new Alarm("last", "c", 5));
        });
    kit.clock().advance(Duration.ofSeconds(1));
    assertFalse(kit.hasState());
  }

  @Test
  void aTimerMaySetItselfAgainAndStaysPendingWhileItIsRetried() {
    Consumer<Context<Rung>> again =
        context -> context.setTimer("tick", context.self().action(SCRIPT).with(null), Duration.ofHours(1));
    turn(again);
    kit.clock().advance(Duration.ofHours(1));
    assertEquals(List.of("tick"), pending());
    script =
        context -> {
          throw new ActorError(ErrorCode.UNAVAILABLE, "BUSY", "busy").tryAgain();
        };
    kit.clock().advance(Duration.ofHours(1));
    assertEquals(List.of("tick"), pending());
    kit.call(CANCEL, "tick");
    script = context -> context.state().calls().add("retried");
    kit.clock().advance(Duration.ofHours(1));
    assertEquals(List.of(), kit.state().calls());
  }

  @Test
  void anActorHasAtMost1024Timers() {
    turn(
        context -> {
          for (int i = 0; i < 1_024; i++) {
            Alarms.set(context, new Alarm("t" + i, "", 5));
          }
        });
    kit.call(SET, new Alarm("t0", "replaced", 5));
    assertFails("QUOTA_EXCEEDED", () -> kit.call(SET, new Alarm("x", "", 5)));
    assertEquals(1_024, pending().size());
  }

  @Test
  void invalidTimersAreRefusedWithTheReason() {
    for (String name : List.of("", "a\nb", "\u00e4".repeat(65), "\ud800")) {
      assertRefused("1 to 128 bytes", context -> context.cancelTimer(name));
    }
    ActorCall<?, ?> other = ActorId.of("Alarms", "b").action(RING).with("");
    assertRefused("its own actor", context -> context.setTimer("t", other, Duration.ZERO));
    assertRefused("read-only", context -> context.setTimer("t", context.self().action(RUNG).with(null), Duration.ZERO));
    kit = TestKit.of(scripted().durability(Durability.SNAPSHOT).build(), "a");
    assertRefused("only durable types", context -> Alarms.set(context, new Alarm("t", "", 5)));
  }

  @Test
  void aCallerCannotPoseAsATimer() {
    kit.call(RING, "x", TestCall.plain().withMetadata(Map.of("callboard-timer", "forged")));
    assertEquals(List.of("none:x"), kit.state().calls());
  }

  @Test
  void aNodeOfProtocol10FailsTheTurn() throws Exception {
    FakeNode node = new FakeNode();
    Host host = node.hostBuilder().actor(Alarms.define().build()).start();
    try (host; node) {
      FakeSession session = node.session();
      session.send(FakeSession.run("Alarms", "a", 1, "set", "{\"name\": \"t\"}"));
      TurnResult result = session.result();
      assertEquals("PROTOCOL_VERSION", result.getError().getReason());
      assertFalse(result.hasState() || result.hasWorkflow());
    }
  }
}
