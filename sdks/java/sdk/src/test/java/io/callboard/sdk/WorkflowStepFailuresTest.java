package io.callboard.sdk;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.sdk.support.RealNode;
import io.callboard.sdk.testkit.TestNode;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Tests on a real node what the journal omits from a step's exception, and steps that outlive a drain. */
@Timeout(RealNode.TIMEOUT_S)
class WorkflowStepFailuresTest {
  static final class Refused extends Exception {
    private static final long serialVersionUID = 1L;
    Integer status = 401;
    Map<String, List<String>> headers = Map.of("X-Own", List.of("hunter2"));
    String apiKey;
    Map<String, String> details;
    Runnable retry;
  }

  private static final WorkflowType<String, String> TRIP = WorkflowType.of("Trip", String.class, String.class);
  private static final StepOptions<String> ONCE = StepOptions.of(String.class).withRetry(RetryPolicy.DEFAULT.withAttempts(1));

  private final Refused refused = new Refused();
  private TestNode node;

  @AfterEach
  void stop() {
    node.close();
  }

  /** Returns what the handler reads from the step's error, and the run's warnings. */
  private String handleRefusal(Function<ActorError, Object> handler) {
    node = TestNode.startAlwaysReplaying(Host.builder().workflow(TRIP.define((wf, input) -> {
      try {
        return wf.step("book", ONCE, step -> {
          throw refused;
        });
      } catch (ActorError e) {
        return String.valueOf(handler.apply(e));
      }
    })));
    var run = node.client().workflow(TRIP, "1");
    return run.run("") + run.status().warnings();
  }

  @Test
  void headersAreRedactedWithoutAWarning() {
    assertEquals("401{X-Own=[REDACTED]}[]", handleRefusal(e -> e.getCause() instanceof Refused own ? own.status + "" + own.headers : e));
  }

  @Test
  void droppedFieldsAndCredentialsAreNamed() {
    refused.apiKey = "hunter2";
    refused.details = Map.of("source", "jdbc:postgresql://ada:hunter2@db/shop?password=hunter2&ssl=true");
    refused.retry = () -> {};
    String seen = handleRefusal(e -> e.getCause() instanceof Refused own ? own.apiKey + own.details : e);
    assertTrue(seen.startsWith("REDACTED{source=jdbc:postgresql://REDACTED@db/shop?password=REDACTED&ssl=true}"), seen);
    assertTrue(seen.contains("ERROR_NOT_RESTORED, message=a stored exception lacks Refused.apiKey, Refused.details, Refused.retry"), seen);
  }

  @Test
  void aHandlerThatIgnoresTheCauseGetsNoWarning() {
    refused.retry = () -> {};
    assertEquals("INTERNAL[]", handleRefusal(ActorError::code));
  }

  /** Returns when the drain of the host with the step's first attempt has timed out. The run fails unless the step is repeated. */
  private WorkflowRun<String, String> replaceHostDuringStep(StepOptions<String> options, Callable<String> first) throws Exception {
    CompletableFuture<Void> started = new CompletableFuture<>();
    var definition = TRIP.define((wf, input) -> {
      String outcome = wf.step("book", options, step -> started.complete(null) ? first.call() : "repeated");
      if (!outcome.equals("repeated")) {
        throw new ActorError(ErrorCode.ABORTED, "NO_FLIGHT", "no flight");
      }
      return outcome;
    });
    node = TestNode.start(Host.builder().workflow(WorkflowType.of("Other", String.class, String.class).define((wf, input) -> input)));
    var run = node.client().workflow(TRIP, "1");
    try (Host host = Host.builder().workflow(definition).server(node.server()).drainOnSignal(false).drainTimeout(Duration.ofMillis(1)).start()) {
      host.awaitReady(Duration.ofMinutes(1));
      run.start("");
      started.get();
    }
    node.deploy(Host.builder().workflow(definition));
    return run;
  }

  @Test
  void aStepThatOutlivesTheDrainIsUndoneWithItsResult() throws Exception {
    CompletableFuture<String> booking = new CompletableFuture<>();
    CompletableFuture<String> undone = new CompletableFuture<>();
    replaceHostDuringStep(ONCE.withUndo((result, step) -> Optional.ofNullable(result).ifPresent(undone::complete)), booking::join);
    booking.complete("booked");
    assertEquals("booked", undone.get());
  }

  @Test
  void aStepThatTheDrainAbortsIsRepeated() throws Exception {
    var run = replaceHostDuringStep(StepOptions.of(String.class), () -> {
      try {
        return new CompletableFuture<String>().get();
      } catch (InterruptedException e) {
        throw new ActorError(ErrorCode.ABORTED, "NOT_BOOKED", "interrupted");
      }
    });
    assertEquals("repeated", run.result());
  }
}
