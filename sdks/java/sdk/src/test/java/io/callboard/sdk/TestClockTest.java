package io.callboard.sdk;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.sdk.testkit.TestNode;
import java.time.Duration;
import java.time.Instant;
import org.junit.jupiter.api.Test;

/** Tests the context's time against the test clock of a real node. */
class TestClockTest {
  record Times(Instant now, Instant deadline) {}

  private static final Action<Void, Times> READ = Action.json("read", Void.class, Times.class);

  @Test
  void nowAndTheDeadlineFollowTheTestClock() {
    JsonActor<String> watch =
        JsonActor.define("Watch", String.class)
            .initial(() -> "")
            .readOnly(READ, (context, none) -> context.reply(new Times(context.now(), context.deadline())))
            .build();
    try (TestNode node = TestNode.start(watch)) {
      node.advance(Duration.ofDays(1));
      Instant before = Instant.now();
      Times times = node.client().call(ActorId.of("Watch", "w"), READ, null);
      assertEquals(24, Duration.between(before, times.now()).toHours());
      assertTrue(times.deadline().isAfter(times.now()));
    }
  }
}
