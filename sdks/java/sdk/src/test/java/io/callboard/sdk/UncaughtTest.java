package io.callboard.sdk;

import static io.callboard.sdk.support.Errors.assertFails;
import static io.callboard.sdk.support.FakeSession.run;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.databind.DeserializationContext;
import com.fasterxml.jackson.databind.JsonDeserializer;
import com.fasterxml.jackson.databind.annotation.JsonDeserialize;
import io.callboard.sdk.support.FakeNode;
import io.callboard.sdk.support.FakeSession;
import io.callboard.sdk.testkit.TestKit;
import java.io.IOException;
import java.net.ConnectException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.logging.Level;
import java.util.logging.LogRecord;
import java.util.logging.Logger;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/**
 * Tests how an invalid call is reported. An invalid argument from the caller is the caller's error.
 * An invalid call that the action makes is the action's error.
 */
@Timeout(180)
class UncaughtTest {
  private static final Action<Long, Void> TAKE = Action.json("take", Long.class, Void.class);
  private static final Action<Object, Void> TAKE_ANY = Action.json("take", Object.class, Void.class);
  private static final Action<Object, Void> RELAY = Action.json("relay", Object.class, Void.class);

  private static final JsonActor<Void> PICKY =
      JsonActor.define("Picky", Void.class)
          .action(
              TAKE,
              (context, amount) -> {
                throw new ActorError(ErrorCode.INVALID_ARGUMENT, "TOO_LOW", "bid more");
              })
          .build();

  private static final JsonActor<Void> CARELESS =
      JsonActor.define("Careless", Void.class)
          .action(
              RELAY,
              (context, argument) ->
                  context.reply(context.call(ActorId.of("Picky", "p"), TAKE_ANY, argument, CallOptions.DEFAULT)))
          .build();

  private static CallException relayed(Object argument) {
    TestKit<Void> kit = TestKit.of(CARELESS, "c");
    kit.add(PICKY, "p");
    return assertThrows(CallException.class, () -> kit.call(RELAY, argument));
  }

  @Test
  void anUncaughtRefusalOfAnArgumentIsACrashOfTheCallingAction() {
    CallException error = relayed("x");
    assertEquals(ErrorCode.INTERNAL, error.code());
    assertEquals("ACTION_ERROR", error.reason());
    assertTrue(error.crashed() && error.getMessage().contains("INVALID_ARGUMENT_PAYLOAD"), error.getMessage());
  }

  @Test
  void aDeclaredErrorOfACalledActorPassesUnchanged() {
    CallException error = relayed(1);
    assertEquals("INVALID_ARGUMENT TOO_LOW: bid more", error.toString());
    assertFalse(error.crashed());
  }

  private static LogRecord logged(Class<?> type, String argument) throws Exception {
    List<LogRecord> records = new CopyOnWriteArrayList<>();
    Logger logger = Logger.getLogger("io.callboard.host");
    logger.setFilter(record -> !records.add(record));
    try (FakeNode node = new FakeNode();
        Host host = node.hostBuilder().drainTimeout(Duration.ofMillis(1)).actor(vet(type)).start()) {
      FakeSession session = node.session();
      session.send(run("Vet", "v", 1, "take", argument));
      session.result();
    } finally {
      logger.setFilter(null);
    }
    return records.stream().filter(record -> record.getMessage().contains("Vet/v")).findFirst().orElseThrow();
  }

  @Test
  void anInvalidArgumentIsLoggedAsAWarningWithoutAStackTrace() throws Exception {
    LogRecord refusal = logged(Long.class, "\"x\"");
    assertEquals(Level.WARNING, refusal.getLevel());
    assertEquals(null, refusal.getThrown());
  }

  @Test
  void anUnexpectedExceptionOfADecoderIsLoggedWithItsStackTrace() throws Exception {
    LogRecord refusal = logged(Booking.class, "{\"breed\":\"state\"}");
    assertEquals(Level.SEVERE, refusal.getLevel());
    assertTrue(refusal.getThrown().toString().contains("IllegalStateException: no such breed"));
    assertEquals("check", refusal.getThrown().getStackTrace()[0].getMethodName());
  }

  private static void check(String breed) throws IOException {
    switch (breed) {
      case "state" -> throw new IllegalStateException("no such breed");
      case "down" -> throw new ConnectException("no such breed");
      case "value" -> throw new IllegalArgumentException("no such breed", new ArithmeticException("no such breed"));
      case "null" -> throw new NullPointerException("no such breed");
      default -> {}
    }
  }

  record Booking(String breed) {
    Booking {
      try {
        check(breed);
      } catch (IOException e) {
        throw new RuntimeException(e);
      }
    }
  }

  static final class Bean {
    public void setBreed(String breed) throws IOException {
      check(breed);
    }
  }

  @JsonDeserialize(using = CustomReader.class)
  record Custom() {}

  static final class CustomReader extends JsonDeserializer<Custom> {
    @Override
    public Custom deserialize(JsonParser parser, DeserializationContext context) throws IOException {
      check(context.readTree(parser).get("breed").asText());
      return new Custom();
    }
  }

  record Nested(List<Custom> all) {}

  private static <T> JsonActor<Void> vet(Class<T> type) {
    return JsonActor.define("Vet", Void.class).action(Action.json("take", type, Void.class), (context, booking) -> null).build();
  }

  @Test
  void onlyAConventionalExceptionShowsItsTextToTheCaller() {
    Map<Class<?>, String> places =
        Map.of(Booking.class, "value", Bean.class, "value", Custom.class, "value", Nested.class, "value.all[0]");
    Map<String, String> hidden = Map.of("state", "IllegalStateException", "down", "ConnectException");
    for (Class<?> type : places.keySet()) {
      for (String breed : List.of("state", "down", "value", "null")) {
        Object value = Map.of("breed", breed);
        Object argument = type == Nested.class ? Map.of("all", List.of(value)) : value;
        CallException error = assertThrows(CallException.class, () -> TestKit.of(vet(type), "v").call(TAKE_ANY, argument));
        String message = error.getMessage();
        assertEquals("INVALID_ARGUMENT_PAYLOAD", error.reason(), message);
        assertFalse(error.crashed());
        assertEquals(!hidden.containsKey(breed), message.contains("no such breed"), message);
        if (hidden.containsKey(breed)) {
          assertTrue(List.of(places.get(type), hidden.get(breed), "host's log").stream().allMatch(message::contains), message);
        }
      }
    }
  }

  @Test
  void anyExceptionMakesAStoredStateUnreadable() {
    JsonActor<Booking> vet = JsonActor.define("Vet", Booking.class).action(TAKE, (context, amount) -> null).build();
    TestKit<Booking> kit = TestKit.of(vet, "v").withStored("{\"breed\":\"down\"}", 0);
    assertFails("STATE_UNREADABLE", () -> kit.call(TAKE, 1L), "no such breed");
  }

  @Test
  void aReasonThatEqualsTheCodeIsPrintedOnce() {
    CallException denied = new CallException(ErrorCode.PERMISSION_DENIED, "PERMISSION_DENIED", "no", RetryAdvice.NEVER);
    assertEquals("PERMISSION_DENIED: no", denied.toString());
  }
}
