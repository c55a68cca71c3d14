package io.callboard.sdk.samples;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.callboard.sdk.ActorError;
import io.callboard.sdk.samples.Orders.Note;
import io.callboard.sdk.samples.Orders.Pay;
import io.callboard.sdk.samples.Orders.Prices;
import io.callboard.sdk.samples.Orders.State;
import io.callboard.sdk.testkit.TestCall;
import io.callboard.sdk.testkit.TestKit;
import java.time.Duration;
import org.junit.jupiter.api.Test;

class MessagingTest {
  @Test
  void ordersTellPublishAndSubscribe() {
    TestKit<State> kit = TestKit.of(Orders.ORDERS, "o1");
    kit.call(Orders.PAY, new Pay(7));
    assertEquals(new Note("o1", 7), kit.effects().get(0).argument(Orders.NOTE));
    assertEquals(new Note("o1", 7), kit.broadcasts().get(0).message(Orders.PAYMENTS));
    kit.publish(Orders.PRICES, new Prices(3));
    assertEquals(1, kit.state().prices());
    kit.clock().advance(Duration.ofSeconds(30));
    assertEquals(1, kit.checkpoints());
    kit.stub("Warehouse", Orders.SEND_OUT, (key, ship) -> key + " sends " + ship.order());
    assertEquals("w1 sends o1", kit.call(Orders.SHIP, "Elm Street"));
  }

  @Test
  void lettersAreOpenedByTheirOwner() {
    TestKit<String> kit = TestKit.of(Letters.LETTERS, "alice");
    assertEquals("Dear Alice", kit.call(Letters.OPEN, null, TestCall.plain().withPrincipal("jwt:alice")));
    assertThrows(ActorError.class, () -> kit.call(Letters.OPEN, null));
  }
}
