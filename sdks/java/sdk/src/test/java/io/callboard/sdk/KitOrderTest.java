package io.callboard.sdk;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.callboard.sdk.testkit.TestKit;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.Test;

/**
 * Tests the order in which the test kit delivers tells and timers, and the attempt numbers that
 * actions see.
 */
class KitOrderTest {
  record Ran(List<String> calls) {}

  record Step(String operation, String name, long msFromNow) {}

  record Steps(List<Step> steps) {}

  private static final Action<Steps, Void> RUN = Action.json("run", Steps.class, Void.class);
  private static final Action<String, Void> DUE = Action.json("due", String.class, Void.class);
  private static final JsonActor<Ran> LOAN =
      JsonActor.define("Loan", Ran.class)
          .initial(() -> new Ran(new ArrayList<>()))
          .action(RUN, KitOrderTest::run)
          .action(DUE, KitOrderTest::due)
          .build();

  private TestKit<Ran> kit = TestKit.of(LOAN, "l");

  private static Reply<Void> run(Context<Ran> context, Steps steps) {
    for (Step step : steps.steps()) {
      var call = context.self().action(DUE).with(step.name());
      Instant at = context.now().plusMillis(step.msFromNow());
      switch (step.operation()) {
        case "tell" -> context.tell(call, at);
        case "other" -> context.tell(ActorId.of("Loan", "other").action(DUE).with(step.name()));
        case "timer" -> context.setTimer(step.name(), call, at);
        case "cancel" -> context.cancelTimer(step.name());
        default -> context.delete();
      }
    }
    return Reply.of(null);
  }

  private static Reply<Void> due(Context<Ran> context, String name) {
    if (name.equals("broken") || name.equals("flaky") && context.attempt() < 3) {
      throw new IllegalStateException("the mail server is down");
    }
    context.state().calls().add(name + "@" + context.attempt());
    return Reply.of(null);
  }

  /** Runs the steps in one turn, moves the clock, and returns the calls that have succeeded so far. */
  private List<String> after(Duration duration, Step... steps) {
    kit.call(RUN, new Steps(List.of(steps)));
    kit.clock().advance(duration);
    return kit.state().calls();
  }

  @Test
  void tellsWaitBehindARetry() {
    assertEquals(
        List.of("flaky@3", "b@1", "c@1"),
        after(Duration.ofHours(1), new Step("tell", "flaky", 0), new Step("tell", "b", 0), new Step("tell", "c", 0)));
  }

  @Test
  void timersAndDelayedTellsWaitBehindARetryInTheOrderOfTheirDueTimes() {
    assertEquals(
        List.of("flaky@3", "b@1", "c@1"),
        after(Duration.ofHours(1), new Step("timer", "flaky", 0), new Step("timer", "c", 400), new Step("tell", "b", 300)));
  }

  @Test
  void aCallThatExhaustsItsAttemptsUnblocksItsQueue() {
    assertEquals(List.of(), after(Duration.ofSeconds(10), new Step("tell", "broken", 0), new Step("timer", "b", 0)));
    assertEquals(List.of("b@1"), after(Duration.ofHours(1)));
  }

  @Test
  void timesInThePastCountAsNow() {
    assertEquals(
        List.of("a@1", "b@1", "c@1"),
        after(Duration.ZERO, new Step("timer", "b", -5_000), new Step("timer", "c", -50_000), new Step("tell", "a", -1_000)));
  }

  @Test
  void aTimerThatIsRemovedWhileItWaitsForARetryFreesItsQueue() {
    for (String operation : List.of("cancel", "timer", "delete")) {
      kit = TestKit.of(LOAN, "l");
      assertEquals(List.of(), after(Duration.ofMillis(100), new Step("timer", "broken", 0), new Step("tell", "b", 50)));
      assertEquals(List.of("b@1"), after(Duration.ZERO, new Step(operation, "broken", 3_600_000)), operation);
    }
  }

  @Test
  void aRetryDoesNotBlockCallsToAnotherActor() {
    kit.add(LOAN, "other");
    assertEquals(List.of("b@1"), after(Duration.ZERO, new Step("other", "broken", 0), new Step("tell", "b", 0)));
    assertEquals(1, kit.undelivered().size());
  }
}
