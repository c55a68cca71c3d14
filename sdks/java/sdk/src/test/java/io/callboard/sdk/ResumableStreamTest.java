package io.callboard.sdk;

import static io.callboard.sdk.support.Errors.assertFails;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.host.v1.Welcome;
import io.callboard.sdk.StreamPage.Event;
import io.callboard.sdk.StreamPage.Status;
import io.callboard.sdk.support.FakeNode;
import io.callboard.sdk.support.RealNode;
import io.callboard.sdk.testkit.TestKit;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** The parts of resumable streams, tools and call history that the cross-language tests cannot see. */
@Timeout(RealNode.TIMEOUT_S)
class ResumableStreamTest {
  private static final StreamType<String> REPLIES = StreamType.of("Reply", String.class);
  private static final String LARGE = "x".repeat(100_000);
  private static final ActorId POET = ActorId.of("Poet", "p");
  private static final Action<String, Void> FORGET = Action.json("forget", String.class, Void.class);
  private static final Action<String, Void> OVERFLOW = Action.json("overflow", String.class, Void.class);
  private static final Action<String, Boolean> OBSERVE = Action.json("observe", String.class, Boolean.class);
  private static final JsonActor<Void> ACTOR =
      JsonActor.define("Poet", Void.class)
          .action(FORGET, (context, key) -> {
            Collections.nCopies(15, LARGE).forEach(context.writeStream(REPLIES, key, false)::write);
            List.of("a", "b").forEach(context.writeStream(REPLIES, key, false)::write);
            return context.reply(null);
          })
          .action(OVERFLOW, (context, key) -> {
            List.of("a", "b", LARGE + LARGE).forEach(context.writeStream(REPLIES, key)::write);
            return context.reply(null);
          })
          .action(OBSERVE, (context, key) -> {
            StreamWriter<String> out = context.writeStream(REPLIES, key);
            out.write("dropped");
            return context.reply(out.stopped() && out.cancellation().isCancelled());
          })
          .build();

  @AutoClose private static RealNode node;

  @BeforeAll
  static void start() throws Exception {
    node = new RealNode(Host.builder().actor(ACTOR).stream(REPLIES));
  }

  @Test
  void writersThatStayOpenAreFlushedAndKeepTheirOwnParts() {
    node.client.call(POET, FORGET, "open");
    StreamContent<String> content = node.client.resumableStream(REPLIES, "open").current();
    assertEquals(Status.OPEN, content.status());
    assertTrue(content.text().equals(LARGE.repeat(15) + "ab"), () -> content.values().size() + " values");
  }

  @Test
  void aLargeValueFailsAndKeepsTheEarlierValues() {
    assertFails("PAYLOAD_TOO_LARGE", () -> node.client.call(POET, OVERFLOW, "large"));
    assertEquals("ab", node.client.resumableStream(REPLIES, "large").current().text());
  }

  @Test
  void aStopCancelsTheWritersToken() {
    ResumableStream<String> stream = node.client.resumableStream(REPLIES, "stopped");
    stream.stop();
    assertTrue(node.client.call(POET, OBSERVE, "stopped"));
    assertEquals(List.of(), stream.result().values());
    assertEquals(Status.STOPPED, stream.result().status());
  }

  @Test
  void contentDropsResetPartsAndExpiredStreams() {
    StreamContent<Object> content = new StreamContent<>();
    List<Event<Object>> events =
        List.of(
            new Event<>(1, "a", List.of("old"), false),
            new Event<>(2, "b", List.of("1", 7), false),
            new Event<>(3, "a", List.of(), true),
            new Event<>(4, "a", List.of("3"), false),
            new Event<>(5, "b", List.of("2"), false));
    content.apply(new StreamPage<>(events, 5, false, Status.OPEN, null));
    assertEquals("123", content.text());
    content.apply(new StreamPage<>(List.of(), 5, false, Status.EXPIRED, null));
    assertEquals(List.of(), content.values());
  }

  @Test
  void theTestKitAsksForATestNode() {
    AssertionError error = assertThrows(AssertionError.class, () -> TestKit.of(ACTOR, "p").call(FORGET, "r"));
    assertTrue(error.getMessage().contains("use TestNode"), error::getMessage);
  }

  @Test
  void aToolNeedsItsActionOrQuery() {
    var builder = JsonActor.define("Poet", Void.class).tool(FORGET, Tool.of("Forgets."));
    assertTrue(assertThrows(IllegalStateException.class, builder::build).getMessage().contains("\"forget\" for a tool"));
  }

  @Test
  void anOlderNodeGetsToolsButNoStreamsOrCallHistory() throws Exception {
    var plain = JsonActor.define("Poet", Void.class).action(FORGET, (context, key) -> null).tool(FORGET, Tool.of("Forgets."));
    assertTrue(registersWithOlderNode(plain.build(), null));
    assertFalse(registersWithOlderNode(plain.build(), REPLIES));
    assertFalse(registersWithOlderNode(plain.callHistory(CallHistory.DEFAULT).build(), null));
  }

  private static boolean registersWithOlderNode(JsonActor<Void> actor, StreamType<?> stream) throws Exception {
    try (FakeNode older = new FakeNode()) {
      Host.Builder builder = older.hostBuilder().actor(actor).drainTimeout(Duration.ofMillis(1));
      Host host = (stream == null ? builder : builder.stream(stream)).start();
      try (host) {
        return older.registersAfter(Welcome.newBuilder().setProtocolMajor(1).setProtocolMinor(3));
      }
    }
  }
}
