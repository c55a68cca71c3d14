package io.callboard.sdk.samples;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.callboard.sdk.Action;
import io.callboard.sdk.ActionStream;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.CallException;
import io.callboard.sdk.CallOptions;
import io.callboard.sdk.JsonActor;
import io.callboard.sdk.testkit.TestCall;
import io.callboard.sdk.testkit.TestKit;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

/** Tests a streaming action in the test kit. The conformance suite covers the wire protocol. */
class TicketsTest {
  static final Action<Integer, Integer> DRAW = Action.json("draw", Integer.class, Integer.class);
  static final JsonActor<Integer> TICKETS =
      JsonActor.define("Tickets", Integer.class)
          .initial(() -> 0)
          .streaming(
              DRAW,
              (context, count, emitter) -> {
                context.setReplyMetadata("drawn-before", context.state().toString());
                for (int i = 0; i < count; i++) {
                  emitter.emit(context.update(last -> last + 1));
                }
              })
          .build();

  private final TestKit<Integer> caller = TestKit.of(TICKETS, "t");
  private final Map<String, String> headers = new HashMap<>();

  @Test
  void aStreamThatIsReadToItsEndCommits() {
    List<Integer> drawn = new ArrayList<>();
    CallOptions options = CallOptions.DEFAULT.withReplyMetadataListener(headers::putAll);
    try (ActionStream<Integer> tickets = caller.stream(ActorId.of("Tickets", "t"), DRAW, 3, options)) {
      tickets.forEach(drawn::add);
    }
    assertEquals(List.of(1, 2, 3), drawn);
    assertEquals(Map.of("drawn-before", "0"), headers);
    assertEquals(3, caller.state());
  }

  @Test
  void aStreamThatIsClosedEarlyChangesNothing() {
    try (ActionStream<Integer> tickets = caller.stream(DRAW, Integer.MAX_VALUE, TestCall.plain())) {
      assertEquals(List.of(1, 2), List.of(tickets.next(), tickets.next()));
    }
    assertFalse(caller.hasState());
  }

  @Test
  void aStreamIsNeitherRepeatedNorTakenAsOneReply() {
    TestCall once = TestCall.plain().withRequestId("once");
    assertFalse(caller.stream(DRAW, 0, once).hasNext());
    assertEquals("MESSAGES_NOT_KEPT", assertThrows(CallException.class, caller.stream(DRAW, 0, once)::hasNext).reason());
    assertEquals("INVALID_ARGUMENT", assertThrows(CallException.class, () -> caller.call(DRAW, 1)).reason());
  }

  @Test
  void anErrorHasItsReplyMetadataAndIsNeverTakenForTheEnd() {
    try (ActionStream<Integer> tickets = caller.stream(DRAW, null, TestCall.plain())) {
      assertEquals(Map.of("drawn-before", "0"), assertThrows(CallException.class, tickets::hasNext).replyMetadata());
      assertThrows(CallException.class, tickets::hasNext);
    }
  }
}
