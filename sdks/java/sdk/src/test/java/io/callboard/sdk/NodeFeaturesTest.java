package io.callboard.sdk;

import static io.callboard.sdk.support.Alarms.CANCEL;
import static io.callboard.sdk.support.Alarms.RING;
import static io.callboard.sdk.support.Alarms.RUNG;
import static io.callboard.sdk.support.Alarms.SET;
import static io.callboard.sdk.support.Errors.assertFails;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.control.v1.ActorTypesServiceMethods;
import io.callboard.control.v1.ListActorTypesRequest;
import io.callboard.sdk.support.Alarms;
import io.callboard.sdk.support.Alarms.Alarm;
import io.callboard.sdk.support.RealNode;
import java.time.Instant;
import java.util.List;
import java.util.Optional;
import java.util.stream.Collectors;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Named timers, internal actions, JSON schemas and bulk operations on dead letters, against a real node. */
@Timeout(RealNode.TIMEOUT_S)
class NodeFeaturesTest {
  private static final long HOUR_MS = 3_600_000;
  private static final Action<Integer, Void> FLOOD = Action.json("flood", Integer.class, Void.class);
  private static final Action<Void, Void> SEND = Action.json("send", Void.class, Void.class);
  private static final Action<Void, Void> PRINT = Action.json("print", Void.class, Void.class);

  private static volatile boolean repaired;
  @AutoClose private static RealNode node;

  private static Reply<Void> failUnlessRepaired(Context<Void> context, Void none) {
    if (!repaired) {
      throw new ActorError(ErrorCode.UNAVAILABLE, "AWAY", "not yet").tryAgain();
    }
    return Reply.of(null);
  }

  @BeforeAll
  static void start() throws Exception {
    RetryPolicy once = RetryPolicy.DEFAULT.withAttempts(1);
    JsonActor<Void> mail =
        JsonActor.define("Mail", Void.class)
            .action(
                FLOOD,
                (context, count) -> {
                  for (int i = 0; i < count; i++) {
                    context.tell(ActorId.of("Mail", "m" + i).action(i < 3 ? SEND : PRINT).with(null));
                  }
                  return Reply.of(null);
                })
            .action(SEND, NodeFeaturesTest::failUnlessRepaired)
            .action(PRINT, NodeFeaturesTest::failUnlessRepaired)
            .retry(SEND, once)
            .retry(PRINT, once)
            .build();
    node = new RealNode(Host.builder().actor(Alarms.define().internal(RING).build()).actor(mail));
  }

  @Test
  void timersAreListedReplacedAndCancelledAndReachAnInternalAction() throws Exception {
    ActorId actor = ActorId.of("Alarms", "a");
    node.client.call(actor, SET, new Alarm("wake", "old", HOUR_MS));
    node.client.call(actor, SET, new Alarm("other", "never", 2 * HOUR_MS));
    ActorInfo info = node.client.actors().get(actor);
    assertEquals(List.of("wake", "other"), info.pending().stream().map(PendingCall::timer).toList());
    assertEquals(Optional.of(info.actor()), info.pending().get(0).target());
    assertTrue(info.pending().get(0).dueAt().orElseThrow().isAfter(Instant.now()));
    assertFalse(info.morePending());

    node.client.call(actor, CANCEL, "other");
    node.client.call(actor, SET, new Alarm("wake", "new", 1));
    RealNode.until(() -> node.client.actors().get(actor).pending(), List::isEmpty);
    var rung = RealNode.until(() -> node.client.call(actor, RUNG, null).calls(), calls -> !calls.isEmpty());
    assertEquals(List.of("wake:new"), rung);
  }

  @Test
  void clientsCannotCallAnInternalAction() {
    ActorId actor = ActorId.of("Alarms", "b");
    assertFails("PERMISSION_DENIED", () -> node.client.call(actor, RING, ""));
    assertFails("PERMISSION_DENIED", () -> node.client.tell(actor, RING, ""));
  }

  @Test
  void theNodeKnowsTheSchemas() {
    try (ServiceClient control = Client.builder().server(node.server).buildServiceClient()) {
      var types = control.call(ActorTypesServiceMethods.LIST_ACTOR_TYPES, ListActorTypesRequest.getDefaultInstance());
      var alarms = types.getTypes(0).getDefinition();
      var actions = alarms.getActionsList().stream().collect(Collectors.toMap(it -> it.getName(), it -> it));
      assertTrue(alarms.getStateJsonSchema().contains("calls"), alarms::toString);
      assertTrue(actions.get("set").getInputJsonSchema().contains("delayMs"), alarms::toString);
      assertTrue(actions.get("rung").getOutputJsonSchema().contains("calls"), alarms::toString);
      assertEquals("", actions.get("set").getOutputJsonSchema());
    }
  }

  @Test
  void deadLettersAreFilteredRetriedAndDroppedInBatches() throws Exception {
    DeadLetters letters = node.client.deadLetters();
    node.client.call(ActorId.of("Mail", "source"), FLOOD, 253);
    RealNode.until(() -> letters.list().count(), count -> count == 253);
    DeadLetterFilter sends = DeadLetterFilter.ALL.withTargetType("Mail").withAction("send").withReason("AWAY");
    assertEquals(3, letters.list(sends).count());
    assertEquals(0, letters.dropAll(DeadLetterFilter.ALL.diedBefore(Instant.EPOCH)).count());
    assertEquals(0, letters.dropAll(DeadLetterFilter.ALL.withSourceType("Alarms")).count());
    assertEquals(new DeadLetters.Result(250, List.of()), letters.dropAll(DeadLetterFilter.ALL.withAction("print")));
    repaired = true;
    assertEquals(new DeadLetters.Result(3, List.of()), letters.retryAll(sends));
    assertEquals(0, letters.list().count());
  }
}
