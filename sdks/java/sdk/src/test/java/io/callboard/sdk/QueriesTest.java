package io.callboard.sdk;

import static io.callboard.sdk.support.Errors.assertFails;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.JsonNode;
import io.callboard.sdk.support.RealNode;
import io.callboard.sdk.testkit.TestKit;
import java.math.BigDecimal;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.time.ZonedDateTime;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.stream.LongStream;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** The queries of JSON actors. */
@Timeout(RealNode.TIMEOUT_S)
class QueriesTest {
  record Lot(String seller, long price, BigDecimal fee, Instant endsAt) {}

  record Seller(String seller) {}

  private static final String EXACT = "SELECT * WHERE seller = :seller AND price = :price AND fee = :fee AND endsAt = :endsAt";
  private static final Action<Lot, Void> OFFER = Action.json("offer", Lot.class, Void.class);
  private static final Action<Seller, String> LIST = Action.json("list", Seller.class, String.class);
  private static final Action<Void, Long> COUNT = Action.json("count", Void.class, Long.class);
  private static final Query<Seller, Row<Lot>> BY_SELLER = Query.states("Lot", "bySeller", Seller.class, Lot.class);
  private static final Query<Object, Row<Lot>> EXACTLY = Query.states("Lot", "exactly", Object.class, Lot.class);
  private static final QueryOptions TWO = QueryOptions.DEFAULT.withPageSize(2);

  @AutoClose private static RealNode node;

  private static JsonActor.Builder<Lot> lots() {
    return JsonActor.define("Lot", Lot.class)
        .index("seller", "seller, price")
        .index("all", "seller, price, fee decimal, endsAt timestamp")
        .query(BY_SELLER, "SELECT * WHERE seller = :seller ORDER BY price")
        .query(EXACTLY, EXACT)
        .action(
            OFFER,
            (context, lot) -> {
              context.setState(lot);
              context.setTag("owner", lot.seller());
              context.appendLog(lot.price());
              return Reply.of(null);
            })
        .readOnly(LIST, (context, seller) -> Reply.of(keys(context.queryAll(BY_SELLER, seller, TWO).toList())))
        .readOnly(
            COUNT,
            (context, none) -> {
              var page = context.sql("SELECT COUNT(*) WHERE seller = :s", Map.of("s", context.state().seller()), TWO);
              return Reply.of(page.rows().get(0).get("count").asLong());
            });
  }

  private static String keys(List<Row<Lot>> rows) {
    return String.join("", rows.stream().map(Row::key).toList());
  }

  private static void offer(String key, Lot lot) {
    node.client.call(ActorId.of("Lot", key), OFFER, lot);
  }

  private static void offer(String key, String seller, long price) {
    offer(key, new Lot(seller, price, null, null));
  }

  @BeforeAll
  static void start(@TempDir Path data) throws Exception {
    node = new RealNode(Host.builder().actor(lots().build()), data);
  }

  @Test
  void clientsAndTurnsReadPages() {
    Seller ann = new Seller("ann");
    LongStream.rangeClosed(1, 5).forEach(n -> offer("" + n, "ann", 6 - n));
    Page<Row<Lot>> first = node.client.queryAsync(BY_SELLER, ann, TWO).join();
    assertEquals("54", keys(first.rows()));
    assertEquals("321", keys(node.client.queryAll(BY_SELLER, ann, TWO.withCursor(first.nextCursor().orElseThrow())).toList()));
    assertEquals("54321", node.client.call(ActorId.of("Lot", "1"), LIST, ann));
    assertEquals(5, node.client.call(ActorId.of("Lot", "1"), COUNT, null));
    assertFails("INVALID_CURSOR", () -> node.client.watch(BY_SELLER, ann, TWO.withCursor("damaged")).next());
    assertFails("INVALID_ARGUMENT", () -> node.client.query(BY_SELLER, null));

    String sum = "SELECT SUM(price) FROM Lot WHERE _tags.owner = 'ann'";
    assertFails("INDEX_REQUIRED", () -> node.client.sql(sum, Map.of(), TWO));
    assertFails("SCAN_BUDGET_EXCEEDED", () -> node.client.sql(sum, Map.of(), TWO.withAllowScan().withScanBudget(2)));
    Page<JsonNode> total = node.client.sql(sum, Map.of(), TWO.withAllowScan());
    assertEquals(List.of("sum"), total.columns());
    assertEquals(15, total.rows().get(0).get("sum").asInt());
  }

  @Test
  void parametersAndRowsKeepAllDigits() {
    Lot lot = new Lot("o'neil", (1L << 53) + 1, new BigDecimal("0.100000000000000000010"), Instant.parse("2030-01-02T03:04:05.006Z"));
    offer("w", lot);
    offer("x", new Lot(lot.seller(), 1L << 53, lot.fee(), lot.endsAt()));
    offer("y", new Lot(lot.seller(), lot.price(), new BigDecimal("0.1"), lot.endsAt()));
    offer("z", new Lot(lot.seller(), lot.price(), lot.fee(), lot.endsAt().plusMillis(1)));
    assertEquals(List.of(new Row<>("w", lot, Map.of("owner", "o'neil"), 0)), node.client.query(EXACTLY, lot).rows());
    ZonedDateTime paris = ZonedDateTime.parse("2030-01-02T04:04:05.006+01:00[Europe/Paris]");
    for (Object time : List.of(paris.toOffsetDateTime(), paris)) {
      var parameters = Map.of("seller", lot.seller(), "price", lot.price(), "fee", lot.fee(), "endsAt", time);
      assertEquals("w", keys(node.client.query(EXACTLY, parameters).rows()), time::toString);
    }
  }

  @Test
  void liveQueriesAndFollowedLogsSurviveRestarts() throws Exception {
    try (var pages = node.client.watch(BY_SELLER, new Seller("liv"));
        var entries = node.client.followLog(ActorId.of("Lot", "a"), Long.class, 0)) {
      assertEquals("", keys(pages.next().rows()));
      for (int n = 1; n <= 4; n++) {
        offer("abcd".substring(n - 1, n), "liv", n);
        assertEquals("abcd".substring(0, n), keys(pages.next().rows()));
      }
      assertEquals(1, entries.next().value());
      for (boolean kill : List.of(true, false)) {
        node.restart(kill);
        offer("a", "liv", 9);
        assertEquals("bcda", keys(pages.next().rows()));
        assertEquals(9, entries.next().value());
        offer("a", "liv", 0);
        assertEquals("abcd", keys(pages.next().rows()));
        assertEquals(0, entries.next().value());
      }
      CompletableFuture<Boolean> waiting = CompletableFuture.supplyAsync(entries::hasNext);
      entries.close();
      assertFalse(waiting.get());
    }
  }

  @Test
  void closingTheClientEndsALiveQuery() {
    Client client = Client.builder().server(node.server).build();
    try (var pages = client.watch(BY_SELLER, new Seller("nobody"))) {
      pages.next();
      client.close();
      assertFails("CLIENT_CLOSED", pages::next);
    }
  }

  @Test
  void aBadDeclarationStopsTheHostWithTheNodesMessage() throws Exception {
    Query<Void, Row<Lot>> broken = Query.states("Lot", "broken", Void.class, Lot.class);
    for (var bad : Map.of("SELECT * WHERE", "INVALID_QUERY", "SELECT * WHERE colour = 1", "INDEX_REQUIRED").entrySet()) {
      JsonActor<Lot> type = lots().query(broken, bad.getKey()).build();
      try (Host host = Host.builder().server(node.server).drainOnSignal(false).actor(type).start()) {
        assertFails(bad.getValue(), () -> host.awaitReady(Duration.ofSeconds(RealNode.TIMEOUT_S)), "broken");
      }
    }
    assertThrows(IllegalStateException.class, () -> JsonActor.define("Other", Lot.class).query(broken, "SELECT *").build());
  }

  @Test
  void theTestKitStubsQueriesButDoesNotRunThem() {
    TestKit<Lot> kit = TestKit.of(lots().build(), "a").add(lots().build(), "b");
    Seller ann = new Seller("ann");
    assertTrue(assertThrows(UnsupportedOperationException.class, () -> kit.query(BY_SELLER, ann)).getMessage().contains("real node"));
    assertTrue(assertThrows(AssertionError.class, () -> kit.call(LIST, ann)).getMessage().contains("real node"));
    assertEquals("x", kit.stub(BY_SELLER, List.of(new Row<>("x", null, Map.of(), 0))).call(LIST, ann));
  }
}
