package io.callboard.sdk.samples;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.callboard.sdk.Action;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.Change;
import io.callboard.sdk.Client;
import io.callboard.sdk.JsonActor;
import io.callboard.sdk.LogPage;
import io.callboard.sdk.LogRange;
import io.callboard.sdk.LogSettings;
import io.callboard.sdk.Page;
import io.callboard.sdk.Query;
import io.callboard.sdk.Row;
import io.callboard.sdk.Source;
import io.callboard.sdk.support.RealNode;
import io.callboard.sdk.testkit.TestNode;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** The README's query, log and projection, against a real node. */
@Timeout(RealNode.TIMEOUT_S)
class MarketTest {
  record Item(String seller, long price) {}

  record Budget(long max) {}

  static final Action<Item, Void> OFFER = Action.json("offer", Item.class, Void.class);
  static final Query<Budget, Row<Item>> AFFORDABLE = Query.states("Item", "affordable", Budget.class, Item.class);

  static final JsonActor<Item> ITEM =
      JsonActor.define("Item", Item.class)
          .index("byPrice", "price")
          .query(AFFORDABLE, "SELECT * WHERE price <= :max ORDER BY price")
          .log(LogSettings.DEFAULT.withMaxEntries(1_000))
          .action(
              OFFER,
              (context, item) -> {
                context.setState(item);
                context.appendLog(item);
                return context.reply(null);
              })
          .build();

  static final Action<Change<Item>, Void> ON_ITEM = Change.action("onItem", Item.class);

  static final JsonActor<Long> STOCK_VALUE =
      JsonActor.define("StockValue", Long.class)
          .initial(() -> 0L)
          .source(Source.of("Item", ON_ITEM).withKey("seller").withFields("price"))
          .action(
              ON_ITEM,
              (context, change) -> {
                long before = change.before() == null ? 0 : change.before().price();
                long after = change.after() == null ? 0 : change.after().price();
                context.update(total -> total + after - before);
                return context.reply(null);
              })
          .build();

  @Test
  void theProjectionFollowsAnItemToAnotherSeller() {
    try (TestNode node = TestNode.start(ITEM, STOCK_VALUE)) {
      node.client().call(ActorId.of("Item", "vase"), OFFER, new Item("ann", 40));
      node.client().call(ActorId.of("Item", "car"), OFFER, new Item("ann", 900));
      node.client().call(ActorId.of("Item", "vase"), OFFER, new Item("bob", 50));
      node.settle();
      assertEquals(900, node.state(STOCK_VALUE, "ann"));
      assertEquals(50, node.state(STOCK_VALUE, "bob"));
      assertEquals("vase", node.client().query(AFFORDABLE, new Budget(100)).rows().get(0).key());
    }
  }

  @Test
  void theQueryAndTheLogShowTheOffers() {
    try (TestNode node = TestNode.start(ITEM)) {
      node.client().call(ActorId.of("Item", "vase"), OFFER, new Item("ann", 40));
      node.client().call(ActorId.of("Item", "car"), OFFER, new Item("ann", 900));
      node.client().call(ActorId.of("Item", "vase"), OFFER, new Item("bob", 50));
      read(node.client());
    }
  }

  private static void read(Client client) {
    Page<Row<Item>> page = client.query(AFFORDABLE, new Budget(100));
    LogPage<Item> offers = client.readLog(ActorId.of("Item", "vase"), Item.class, LogRange.newest(20));
    assertEquals(List.of(new Row<>("vase", new Item("bob", 50), Map.of(), 0)), page.rows());
    assertEquals(List.of(50L, 40L), offers.entries().stream().map(entry -> entry.value().price()).toList());
  }
}
