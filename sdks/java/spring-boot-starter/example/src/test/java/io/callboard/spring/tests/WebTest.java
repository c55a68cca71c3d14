package io.callboard.spring.tests;

import static org.assertj.core.api.Assertions.assertThat;
import static org.awaitility.Awaitility.await;

import com.example.counter.CounterApplication;
import io.callboard.sdk.ActorError;
import io.callboard.sdk.CallException;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.RetryAdvice;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletionException;
import java.util.function.Supplier;
import org.junit.jupiter.api.Test;
import org.springframework.http.HttpStatus;
import org.springframework.http.ProblemDetail;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.bind.annotation.RestControllerAdvice;
import org.springframework.web.server.ResponseStatusException;

/** Tests the guide's application, its error responses and its health endpoint. */
class WebTest {
  @RestController
  static class Failing {
    @GetMapping("/unknown")
    long unknown() {
      throw new CompletionException(new CallException(ErrorCode.UNAUTHENTICATED, "SECRET", "secret", RetryAdvice.NEVER));
    }

    @GetMapping("/busy")
    long busy() {
      throw new CallException(
          ErrorCode.RESOURCE_EXHAUSTED, "SECRET", "secret", RetryAdvice.SAFE, Duration.ofMillis(1500), Map.of(), List.of());
    }

    @GetMapping("/wrapped")
    long wrapped() {
      throw new ResponseStatusException(HttpStatus.GONE, "gone", new ActorError(ErrorCode.NOT_FOUND, "SECRET", "secret"));
    }
  }

  @RestControllerAdvice
  static class OwnAdvice {
    @ExceptionHandler
    ProblemDetail handle(CallException error) {
      return ProblemDetail.forStatus(402);
    }
  }

  @Test
  void onlyDeclaredErrorsRevealTheirMessage() throws Exception {
    try (Node node = new Node(); var app = node.application(CounterApplication.class, Failing.class).run()) {
      assertThat(Node.request(app, "POST", "/counters/a?amount=2").body()).isEqualTo("2");
      var declared = Node.request(app, "POST", "/counters/a?amount=200");
      assertThat(declared.statusCode()).isEqualTo(400);
      assertThat(declared.body()).contains("\"reason\":\"OVER_LIMIT\"", "The limit is 100.");
      Map.of("POST /counters/a?amount=" + Long.MAX_VALUE, 500, "GET /unknown", 500, "GET /busy", 503).forEach((line, status) -> {
        var response = Node.request(app, line.split(" ")[0], line.split(" ")[1]);
        assertThat(response.statusCode()).as(line).isEqualTo(status);
        assertThat(response.headers().firstValue("Content-Type")).contains("application/problem+json");
        assertThat(response.body()).doesNotContainIgnoringCase("secret", "overflow", "reason");
      });
      assertThat(Node.request(app, "GET", "/busy").headers().firstValue("Retry-After")).contains("2");
      assertThat(Node.request(app, "GET", "/wrapped").statusCode()).isEqualTo(410);
      assertThat(Node.request(app, "POST", "/counters/" + "k".repeat(2000) + "?amount=1").statusCode()).isEqualTo(400);
    }
  }

  @Test
  void theApplicationsOwnHandlerTakesPrecedence() throws Exception {
    try (Node node = new Node(); var app = node.application(CounterApplication.class, OwnAdvice.class).run()) {
      assertThat(Node.request(app, "POST", "/counters/a?amount=200").statusCode()).isEqualTo(402);
    }
  }

  @Test
  void healthIsDownWithoutANode() throws Exception {
    String details = "--management.endpoint.health.show-details=always";
    try (Node node = new Node(); var app = node.application(CounterApplication.class).run(details)) {
      Supplier<String> health = () -> Node.request(app, "GET", "/actuator/health/callboard").body();
      assertThat(health.get()).contains("UP", node.address);
      node.close();
      await().atMost(Node.TIMEOUT).untilAsserted(() -> assertThat(health.get()).contains("DOWN", "no session"));
    }
  }
}
