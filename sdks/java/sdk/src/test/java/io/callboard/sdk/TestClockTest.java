package io.callboard.sdk;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.sdk.support.RealNode;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse.BodyHandlers;
import java.time.Duration;
import java.time.Instant;
import org.junit.jupiter.api.Test;

/** Tests the context's time against the test clock of a real node. */
class TestClockTest {
  record Times(Instant now, Instant deadline) {}

  private static final Action<Void, Times> READ = Action.json("read", Void.class, Times.class);

  @Test
  void nowAndTheDeadlineFollowTheTestClock() throws Exception {
    JsonActor<String> watch =
        JsonActor.define("Watch", String.class)
            .initial(() -> "")
            .readOnly(READ, (context, none) -> context.reply(new Times(context.now(), context.deadline())))
            .build();
    try (RealNode node = new RealNode(Host.builder().actor(watch))) {
      HttpRequest advance =
          HttpRequest.newBuilder(URI.create("http://" + node.admin + "/clock/advance"))
              .version(HttpClient.Version.HTTP_1_1)
              .header("Content-Type", "application/json")
              .POST(HttpRequest.BodyPublishers.ofString("{\"ms\": 86400000}"))
              .build();
      assertEquals(200, HttpClient.newHttpClient().send(advance, BodyHandlers.discarding()).statusCode());
      Instant before = Instant.now();
      Times times = node.client.call(ActorId.of("Watch", "w"), READ, null);
      assertEquals(24, Duration.between(before, times.now()).toHours());
      assertTrue(times.deadline().isAfter(times.now()));
    }
  }
}
