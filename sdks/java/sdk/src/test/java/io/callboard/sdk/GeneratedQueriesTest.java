package io.callboard.sdk;

import static io.callboard.sdk.support.Errors.assertFails;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.Empty;
import io.callboard.auction.v1.BidRequest;
import io.callboard.auction.v1.ListOpenRequest;
import io.callboard.auction.v1.LotActor;
import io.callboard.auction.v1.LotChange;
import io.callboard.auction.v1.LotClient;
import io.callboard.auction.v1.LotPage;
import io.callboard.auction.v1.LotQueries;
import io.callboard.auction.v1.LotRow;
import io.callboard.auction.v1.LotState;
import io.callboard.auction.v1.OfferRequest;
import io.callboard.auction.v1.SellerActor;
import io.callboard.auction.v1.SellerQueries;
import io.callboard.auction.v1.SellerRequest;
import io.callboard.auction.v1.SellerState;
import io.callboard.host.v1.Welcome;
import io.callboard.sdk.support.FakeNode;
import io.callboard.sdk.support.RealNode;
import io.callboard.sdk.testkit.TestKit;
import java.nio.file.Path;
import java.util.List;
import java.util.stream.LongStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** Protobuf actors. The node learns of their declarations only from the options in the registered descriptors. */
@Timeout(RealNode.TIMEOUT_S)
class GeneratedQueriesTest {
  record Price(long price) {}

  private static final BidRequest BID = BidRequest.newBuilder().setId("a").setPrice(Long.MAX_VALUE).build();
  private static final Query<Void, Row<Price>> ALL = Query.states("Lot", "all", Void.class, Price.class);

  static class Lot extends LotActor {
    @Override
    public ActorSettings settings() {
      return ActorSettings.NONE.withQuery(ALL, "SELECT *");
    }

    @Override
    protected Reply<LotState> offer(Context<LotState> context, OfferRequest request) {
      context.appendLog(BID);
      return Reply.of(context.update(state -> state.toBuilder().setSeller("ann").setStatus("open").setPrice(request.getPrice()).build()));
    }

    /** Replies with the total price of the seller's lots. */
    @Override
    protected Reply<LotState> bid(Context<LotState> context, BidRequest request) {
      var counts = LotQueries.of(context).countByStatus(SellerRequest.newBuilder().setSeller("ann").build());
      return Reply.of(LotState.newBuilder().setPrice(counts.getCounts(0).getTotal()).build());
    }
  }

  static class Seller extends SellerActor {
    @Override
    protected Reply<Empty> onLot(Context<SellerState> context, LotChange change) {
      long difference = change.getAfter().getPrice() - change.getBefore().getPrice();
      context.update(state -> state.toBuilder().setTotal(state.getTotal() + difference).build());
      return Reply.of(Empty.getDefaultInstance());
    }
  }

  private static void offer(Caller caller, String key, long price) {
    LotClient.of(caller).ref(key).offer(OfferRequest.newBuilder().setId(key).setPrice(price).build());
  }

  private static List<String> keys(LotPage page) {
    return page.getLotsList().stream().map(LotRow::getKey).toList();
  }

  @Test
  void theProtoDeclaresQueriesAndAProjection(@TempDir Path data) throws Exception {
    try (RealNode node = new RealNode(Host.builder().actor(Lot::new).actor(Seller::new), data)) {
      LotQueries lots = LotQueries.of(node.client);
      ListOpenRequest.Builder open = ListOpenRequest.newBuilder().setMaxPrice(10);
      try (ActionStream<LotPage> pages = lots.watchOpen(open.build())) {
        assertEquals(List.of(), keys(pages.next()));
        offer(node.client, "a", 5);
        assertEquals(List.of("a"), keys(pages.next()));
        node.restart(true);
        offer(node.client, "b", 2);
        assertEquals(List.of("b", "a"), keys(pages.next()));
      }
      LotPage first = lots.listOpen(open.setPageSize(1).build());
      assertEquals(List.of("b"), keys(first));
      assertEquals(List.of("a"), keys(lots.listOpenAsync(open.setPageToken(first.getNextPageToken()).build()).get()));
      assertEquals(7, LotClient.of(node.client).ref("a").bid(BID).getPrice());
      assertEquals(List.of(new Price(5), new Price(2)), node.client.queryAll(ALL, null).map(Row::state).toList());
      ActorId lot = ActorId.of("Lot", "a");
      assertEquals(BID, node.client.readLog(lot, BidRequest.class, LogRange.oldest(1)).entries().get(0).value());
      assertEquals(new Price(Long.MAX_VALUE), node.client.readLog(lot, Price.class, LogRange.oldest(1)).entries().get(0).value());
      RealNode.until(
          () -> SellerQueries.of(node.client).top(Empty.getDefaultInstance()),
          top -> top.getSellersCount() == 1 && top.getSellers(0).getTotal() == 7);
    }
  }

  @Test
  void theTestKitAppliesTheRetentionOfTheProto() {
    TestKit<LotState> kit = TestKit.of(Lot::new, "a");
    LongStream.range(0, 1_001).forEach(price -> offer(kit, "a", price));
    assertEquals(List.of(new LogEntry<>(2, kit.clock().instant(), BID)), kit.readLog(BidRequest.class, LogRange.oldest(1)).entries());
  }

  @Test
  void aRowCannotHoldAMessage() {
    var error = assertThrows(IllegalArgumentException.class, () -> Query.states("Lot", "all", Void.class, LotState.class));
    assertTrue(error.getMessage().contains("in the proto"), error.getMessage());
  }

  @Test
  void declarationsAreNotRegisteredWithAnOlderNode() throws Exception {
    JsonActor<Price> indexed = JsonActor.define("Indexed", Price.class).index("price", "price").build();
    try (FakeNode node = new FakeNode();
        Host host = node.hostBuilder().actor(Seller::new).actor(indexed).start()) {
      assertFalse(node.registersAfter(Welcome.newBuilder().setProtocolMajor(1).setProtocolMinor(1)));
      assertFails("PROTOCOL_VERSION", () -> host.awaitReady(FakeNode.TIMEOUT), "Seller", "Indexed");
    }
  }
}
