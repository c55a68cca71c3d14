package io.callboard.sdk;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.sdk.support.RealNode;
import io.callboard.sdk.testkit.TestNode;
import java.time.Clock;
import java.time.Instant;
import java.time.ZoneOffset;
import java.util.ArrayList;
import java.util.List;
import java.util.Random;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Tests on a real node that a function gets a warning if a replay would see other values. */
@Timeout(RealNode.TIMEOUT_S)
class WorkflowNativeValuesTest {
  private static final WorkflowType<String, String> ORDER = WorkflowType.of("Order", String.class, String.class);
  private static final Random DICE = new Random(1);

  @Test
  void aClockInAHelperAndARandomValueInAStreamWarn() {
    String warnings = warningsOf((wf, input) -> {
      List<UUID> ids = Stream.of(1, 2).map(_ -> UUID.randomUUID()).toList();
      wf.now(isLate() ? "late" : "early");
      return ids.toString();
    });
    assertTrue(warnings.matches(".*NATIVE_CLOCK, message=WorkflowNativeValuesTest:\\d+ uses Instant.now outside a step.*"), warnings);
    assertTrue(warnings.contains("uses UUID.randomUUID"), warnings);
  }

  @Test
  void aSharedGeneratorAndAnInjectedClockInABranchWarn() {
    Clock clock = Clock.systemUTC();
    String warnings = warningsOf((wf, input) -> wf.async(() -> clock.instant()).join() + " " + DICE.nextInt());
    assertTrue(warnings.contains("uses DICE") && warnings.contains("uses Clock.instant"), warnings);
  }

  @Test
  void stepsASeededGeneratorAFixedClockAndAMetricDoNotWarn() {
    assertEquals("[]", warningsOf((wf, input) -> {
      long start = System.nanoTime();
      long seed = wf.step("seed", Long.class, step -> System.currentTimeMillis());
      wrap(wf, () -> UUID.randomUUID().toString());
      Instant now = Instant.now(Clock.fixed(wf.now("now"), ZoneOffset.UTC));
      return now + " " + new Random(seed).nextInt() + " " + (System.nanoTime() - start);
    }));
  }

  @Test
  void aStepBehindManyOthersWarnsIfItChangesABean() {
    CountDownLatch haveStarted = new CountDownLatch(20);
    CountDownLatch hasEnded = new CountDownLatch(1);
    String warnings = warningsOf((wf, input) -> {
      List<CompletableFuture<Boolean>> others = new ArrayList<>();
      for (int number = 0; number < 20; number++) {
        String name = "hold-" + number;
        others.add(wf.async(() -> wf.step(name, Boolean.class, step -> {
          haveStarted.countDown();
          hasEnded.await();
          return true;
        })));
      }
      wf.step("wait", step -> haveStarted.await());
      Basket basket = new Basket();
      wf.step("pay", step -> basket.status = "paid");
      hasEnded.countDown();
      return wf.all(others).toString();
    });
    assertTrue(warnings.contains("an object that the step \"pay\" captures has changed"), warnings);
  }

  static final class Basket {
    String status = "new";
  }

  private static boolean isLate() {
    return Instant.now().isBefore(Instant.EPOCH);
  }

  private static void wrap(Workflow wf, Supplier<String> work) {
    wf.step("work", String.class, step -> work.get());
  }

  private static String warningsOf(WorkflowDefinition.Body<String, String> function) {
    try (TestNode node = TestNode.start(Host.builder().workflow(ORDER.define(function)))) {
      WorkflowRun<String, String> run = node.client().workflow(ORDER, "1");
      run.run("");
      return run.status().warnings().toString();
    }
  }
}
