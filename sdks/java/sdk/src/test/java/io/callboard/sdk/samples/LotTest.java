package io.callboard.sdk.samples;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.sdk.Action;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.CallException;
import io.callboard.sdk.JsonActor;
import io.callboard.sdk.testkit.TestCall;
import io.callboard.sdk.testkit.TestKit;
import io.callboard.sdk.testkit.TestNode;
import java.time.Duration;
import org.junit.jupiter.api.Test;

/** The README's example of named timers and internal actions. */
class LotTest {
  record Lot(long highest, boolean open) {}

  static final Action<Long, Void> BID = Action.json("bid", Long.class, Void.class);
  static final Action<Void, Void> CLOSE = Action.json("close", Void.class, Void.class);

  static final JsonActor<Lot> LOT =
      JsonActor.define("Lot", Lot.class)
          .initial(() -> new Lot(0, true))
          .action(
              BID,
              (context, amount) -> {
                if (context.state().open() && amount > context.state().highest()) {
                  context.setState(new Lot(amount, true));
                  // Each bid replaces the timer, so the lot closes 30 seconds after the last one.
                  context.setTimer("close", context.self().action(CLOSE).with(null), Duration.ofSeconds(30));
                }
                return context.reply((Void) null);
              })
          .action(
              CLOSE,
              (context, none) -> {
                context.update(lot -> new Lot(lot.highest(), false));
                return context.reply((Void) null);
              })
          .internal(CLOSE)
          .build();

  private final TestKit<Lot> kit = TestKit.of(LOT, "vase");

  @Test
  void aLotClosesThirtySecondsAfterTheLastBid() {
    kit.call(BID, 10L);
    kit.clock().advance(Duration.ofSeconds(20));
    kit.call(BID, 11L);
    kit.clock().advance(Duration.ofSeconds(29));
    assertTrue(kit.state().open());
    kit.clock().advance(Duration.ofSeconds(1));
    assertFalse(kit.state().open());
  }

  @Test
  void aLotClosesOnARealNode() {
    try (TestNode node = TestNode.start(LOT)) {
      node.client().call(ActorId.of("Lot", "vase"), BID, 10L);
      assertTrue(node.state(LOT, "vase").open());
      node.advance(Duration.ofSeconds(30));
      assertFalse(node.state(LOT, "vase").open());
    }
  }

  @Test
  void onlyActorsMayCloseALot() {
    assertEquals("PERMISSION_DENIED", assertThrows(CallException.class, () -> kit.call(CLOSE, null)).reason());
    kit.call(CLOSE, null, TestCall.plain().withCaller(ActorId.of("Lot", "vase")));
    assertFalse(kit.state().open());
  }
}
