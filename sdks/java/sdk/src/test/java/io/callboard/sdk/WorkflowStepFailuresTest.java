package io.callboard.sdk;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.sdk.support.RealNode;
import io.callboard.sdk.testkit.TestNode;
import io.grpc.Metadata;
import java.net.http.HttpHeaders;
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
    Map<String, List<String>> headers = Map.of("Retry-After", List.of("3"));
    String apiKey;
    Map<String, String> details;
    Runnable retry;
    Payment paymentRequest;
    HttpHeaders responseHeaders;
    List<String> rawHeaders;
    Metadata trailers;
  }

  record Payment(String idempotencyKey, Object note) {}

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
  void ordinaryFieldsAndHeadersAreKeptWithoutAWarning() {
    refused.paymentRequest = new Payment("k1", "Bearer token expired");
    refused.responseHeaders = HttpHeaders.of(refused.headers, (name, value) -> true);
    refused.headers = refused.responseHeaders.map();
    refused.trailers = new Metadata();
    refused.trailers.put(Metadata.Key.of("details-bin", Metadata.BINARY_BYTE_MARSHALLER), new byte[] {-1});
    Function<Refused, Object> read = own -> List.of(own.status, own.paymentRequest, own.responseHeaders, own.headers.get("retry-after"), own.trailers);
    assertEquals(read.apply(refused) + "[]", handleRefusal(e -> read.apply((Refused) e.getCause())));
  }

  @Test
  void credentialsInHeadersAndRequestsAreRedactedWithAWarning() {
    refused.headers = Map.of("Retry-After", List.of("3"), "Set-Cookie", List.of("a=hunter2"));
    refused.paymentRequest = new Payment("k1", "{\"password\": \"hunter2\"}");
    refused.rawHeaders = List.of("Authorization", "hunter2");
    refused.trailers = new Metadata();
    refused.trailers.put(Metadata.Key.of("x-api-key", Metadata.ASCII_STRING_MARSHALLER), "hunter2");
    String seen = handleRefusal(e -> e.getCause() instanceof Refused own ? List.of(own.headers, own.paymentRequest, own.rawHeaders, own.trailers) : e);
    assertTrue(seen.contains("Retry-After=[3]") && !seen.contains("hunter2"), seen);
    assertTrue(seen.contains("Refused.headers, Refused.paymentRequest, Refused.rawHeaders, Refused.trailers"), seen);
  }

  @Test
  void aValueThatLosesItsTypeIsNamed() {
    refused.paymentRequest = new Payment("k1", Map.of("previous", new Payment("k0", null)));
    String seen = handleRefusal(ActorError::getCause);
    assertTrue(seen.contains("differs from the original in Refused.paymentRequest,"), seen);
  }

  @Test
  void droppedFieldsAndCredentialsAreNamed() {
    refused.apiKey = "hunter2";
    refused.details = Map.of("source", "jdbc:postgresql://ada:hunter2@db/shop?password=hunter2&ssl=true");
    refused.retry = () -> {};
    String seen = handleRefusal(e -> e.getCause() instanceof Refused own ? own.apiKey + own.details : e);
    assertTrue(seen.startsWith("REDACTED{source=jdbc:postgresql://REDACTED@db/shop?password=REDACTED&ssl=true}"), seen);
    assertTrue(seen.contains("ERROR_NOT_RESTORED, message=a stored exception differs from the original in Refused.apiKey, Refused.details, Refused.retry"), seen);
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
