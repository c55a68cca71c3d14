package io.callboard.sdk;

import static io.callboard.sdk.support.Handlers.noReply;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JsonAlias;
import com.fasterxml.jackson.annotation.JsonInclude;
import io.callboard.sdk.support.RealNode;
import io.callboard.sdk.testkit.TestNode;
import java.net.ConnectException;
import java.net.Socket;
import java.net.URI;
import java.time.Duration;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Tests the kit that starts a real node, and second versions of a type on it. */
@Timeout(RealNode.TIMEOUT_S)
class TestNodeTest {
  record OldHome(String city) {}

  record Old(String name, OldHome home, Map<String, Integer> prices) {}

  record Home(String city, String country) {}

  record New(
      @JsonAlias("name") String title,
      Home home,
      Map<String, Integer> prices,
      List<String> visits,
      long serial,
      @JsonInclude(JsonInclude.Include.NON_NULL) String coupon) {
    New {
      visits = List.copyOf(visits);
    }
  }

  private static final ActorId CARD = ActorId.of("Card", "c");
  private static final Action<Old, Void> SET = Action.json("set", Old.class, Void.class);
  private static final Action<Void, New> GET = Action.json("get", Void.class, New.class);

  private static final JsonActor<Old> FIRST =
      JsonActor.define("Card", Old.class)
          .action(SET, noReply((context, state) -> context.setState(state)))
          .build();

  @Test
  void aStoredActorGetsTheAddedFieldsOnceAndKeepsWhatItHadOrCleared() {
    AtomicLong serials = new AtomicLong();
    JsonActor<New> second =
        JsonActor.define("Card", New.class)
            .initial(() -> new New("", new Home("", "DE"), Map.of("tea", 1), List.of(), serials.incrementAndGet(), "WELCOME"))
            .fillMissing()
            .action(GET, (context, none) -> context.reply(context.state()))
            .build();
    try (TestNode node = TestNode.start(FIRST)) {
      assertNull(node.state(FIRST, "c"));
      node.client().call(CARD, SET, new Old("Ada", new OldHome("Köln"), Map.of()));
      node.deploy(second);
      New filled = node.client().call(CARD, GET, null);
      assertEquals(new New("Ada", new Home("Köln", "DE"), Map.of(), List.of(), serials.get(), null), filled);
      assertEquals(filled, node.state(second, "c"));
      assertEquals(filled, node.client().call(CARD, GET, null));
    }
  }

  @Test
  void aReadOnlyViewOfAnOrderedMapKeepsItsOrder() {
    try (TestNode node = TestNode.start(FIRST)) {
      for (List<String> keys : List.of(List.of("zoe", "abe", "mia"), List.of("mia", "zoe", "abe"))) {
        Map<String, Integer> ranking = new LinkedHashMap<>();
        keys.forEach(key -> ranking.put(key, 1));
        node.client().call(CARD, SET, new Old("Ada", null, Collections.unmodifiableMap(ranking)));
        assertEquals(keys, List.copyOf(node.state(FIRST, "c").prices().keySet()));
      }
    }
  }

  @Test
  void theRefusalToAdvanceIsReportedAndClosingStopsTheNode() {
    URI server;
    try (TestNode node = TestNode.start(FIRST)) {
      server = URI.create(node.server());
      String message = assertThrows(IllegalStateException.class, () -> node.advance(Duration.ofDays(36_500))).getMessage();
      assertTrue(message.contains("can be advanced by at most"), message);
    }
    assertThrows(ConnectException.class, () -> new Socket(server.getHost(), server.getPort()).close());
  }
}
