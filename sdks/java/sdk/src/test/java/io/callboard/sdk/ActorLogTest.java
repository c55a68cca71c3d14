package io.callboard.sdk;

import static io.callboard.sdk.support.Errors.assertFails;
import static io.callboard.sdk.support.Handlers.noReply;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.sdk.support.FakeNode;
import io.callboard.sdk.support.FakeSession;
import io.callboard.sdk.support.RealNode;
import io.callboard.sdk.testkit.TestKit;
import java.time.Duration;
import java.time.LocalDate;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** The log of an actor, which must behave alike on a node and in the test kit. */
@Timeout(RealNode.TIMEOUT_S)
class ActorLogTest {
  sealed interface Event {}

  record Posted(String text, LocalDate day) implements Event {}

  private static final ActorId CHAT = ActorId.of("Chat", "c");
  private static final Action<String, String> POST = Action.json("post", String.class, String.class);
  private static final Action<String, String> PEEK = Action.json("peek", String.class, String.class);
  private static final Action<Void, Void> DELETE = Action.json("delete", Void.class, Void.class);
  private static final Action<Void, Void> PLAIN = Action.json("plain", Void.class, Void.class);
  private static final List<Object> VALUES = Arrays.asList(Map.of("a", 1), List.of("b"), null);
  private static final LogSettings THREE = LogSettings.DEFAULT.withMaxEntries(3);

  private static Reply<String> post(Context<Void> context, String text) {
    context.appendLog(new Posted(text, LocalDate.EPOCH));
    if (text.isEmpty()) {
      throw new ActorError(ErrorCode.INVALID_ARGUMENT, "EMPTY", "no text");
    }
    return Reply.of(texts(context.readLog(Event.class, LogRange.newest(10))));
  }

  private static String texts(LogPage<Event> page) {
    var texts = page.entries().stream().map(entry -> entry.position() + ((Posted) entry.value()).text()).toList();
    return String.join("", texts) + (page.more() ? "+" : "");
  }

  private static JsonActor.Builder<Void> chat() {
    return JsonActor.define("Chat", Void.class)
        .action(POST, ActorLogTest::post)
        .readOnly(PEEK, (context, text) -> post((Context<Void>) context, text))
        .action(PLAIN, noReply((context, none) -> VALUES.forEach(context::appendLog)))
        .action(DELETE, noReply((context, none) -> context.delete()));
  }

  private static void appendAndRead(Caller caller) {
    assertFails("EMPTY", () -> caller.call(CHAT, POST, ""));
    assertTrue(assertThrows(CallException.class, () -> caller.call(CHAT, PEEK, "x")).getMessage().contains("read-only"));
    assertFails("PAYLOAD_TOO_LARGE", () -> caller.call(CHAT, POST, "x".repeat(300_000)));
    var replies = Stream.of("a", "b", "c", "d").map(text -> caller.call(CHAT, POST, text)).toList();
    assertEquals(List.of("", "1a", "2b1a", "3c2b1a"), replies);
    assertEquals("2b3c+", texts(caller.readLog(CHAT, Event.class, LogRange.oldest(2))));
    assertEquals("3c", texts(caller.readLog(CHAT, Event.class, LogRange.newest(1).withAfter(2).withBefore(4))));
    assertTrue(assertThrows(CallException.class, () -> caller.readLog(CHAT, Long.class, LogRange.oldest(1))).getMessage().contains("position 2"));
    caller.call(CHAT, DELETE, null);
    caller.call(CHAT, POST, "e");
    assertEquals("5e", texts(caller.readLog(CHAT, Event.class, LogRange.oldest(10))));
    caller.call(CHAT, PLAIN, null);
    assertEquals(VALUES, caller.readLog(CHAT, Object.class, LogRange.oldest(10)).entries().stream().map(LogEntry::value).toList());
  }

  @Test
  void aNodeKeepsTheEntriesOfCommittedTurns() throws Exception {
    try (RealNode node = new RealNode(Host.builder().actor(chat().log(THREE).build()))) {
      appendAndRead(node.client);
    }
  }

  @Test
  void theTestKitKeepsTheSameEntries() {
    TestKit<Void> kit = TestKit.of(chat().log(THREE.withMaxAge(Duration.ofHours(1))).build(), "c");
    appendAndRead(kit);
    kit.clock().advance(Duration.ofHours(2));
    assertEquals("", texts(kit.readLog(Event.class, LogRange.oldest(10))));
    TestKit<Void> inMemory = TestKit.of(chat().durability(Durability.VOLATILE).build(), "c");
    assertTrue(assertThrows(CallException.class, () -> inMemory.call(PLAIN, null)).getMessage().contains("only durable"));
  }

  @Test
  void aRetryWithMoreReadsDoesNotRepeatACall() throws Exception {
    AtomicBoolean retried = new AtomicBoolean();
    JsonActor.Handler<Void, String, String> relay =
        (context, text) -> {
          if (retried.get()) {
            context.readLog(CHAT, Event.class, LogRange.oldest(1));
          }
          context.call(CHAT, POST, text);
          if (!retried.getAndSet(true)) {
            throw new ActorError(ErrorCode.UNAVAILABLE, "AGAIN", "try again").tryAgain();
          }
          return Reply.of(text);
        };
    JsonActor<Void> relays = JsonActor.define("Relay", Void.class).action(POST, relay).build();
    try (RealNode node = new RealNode(Host.builder().actor(chat().build()).actor(relays))) {
      node.client.call(ActorId.of("Relay", "r"), POST, "a");
      assertEquals("1a", texts(node.client.readLog(CHAT, Event.class, LogRange.oldest(10))));
    }
  }

  @Test
  void aTurnFailsIfAnOlderNodeWouldDropItsEntries() throws Exception {
    FakeNode node = new FakeNode();
    Host host = node.hostBuilder().actor(chat().build()).start();
    try (host; node) {
      FakeSession session = node.session();
      session.send(FakeSession.run("Chat", "c", 1, "plain", "null"));
      assertEquals("PROTOCOL_VERSION", session.result().getError().getReason());
    }
  }
}
