package io.callboard.sdk;

import static io.callboard.sdk.support.Errors.assertFails;
import static io.callboard.sdk.support.Handlers.noReply;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.fasterxml.jackson.core.type.TypeReference;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import com.google.protobuf.Int64Value;
import io.callboard.sdk.support.HostLog;
import io.callboard.sdk.testkit.TestKit;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import org.junit.jupiter.api.Test;

/** Tests how a state evolves across versions of an actor, using the same engine as a host. */
class StateTest {
  record Item(String sku, int count) {}

  record Address(String city) {}

  record Cart(long total, Address home, List<Item> items) {}

  record Change(long add, String city, String drop, Map<String, Integer> counts) {}

  static final Action<Change, Void> CHANGE = Action.json("change", Change.class, Void.class);
  static final Action<Void, Long> LOOK = Action.json("look", Void.class, Long.class);

  private static final Change NOTHING = new Change(0, null, null, Map.of());

  private static JsonActor.Builder<Cart> cart() {
    return JsonActor.define("Cart", Cart.class)
        .initial(() -> new Cart(0, new Address(""), List.of()))
        .action(
            CHANGE,
            (context, change) -> {
              Cart old = context.state();
              List<Item> items = new ArrayList<>();
              for (Item item : old.items()) {
                if (!item.sku().equals(change.drop())) {
                  items.add(new Item(item.sku(), change.counts().getOrDefault(item.sku(), item.count())));
                }
              }
              Address home = change.city() == null ? old.home() : new Address(change.city());
              context.setState(new Cart(old.total() + change.add(), home, items));
              return context.reply((Void) null);
            })
        .action(LOOK, (context, none) -> context.reply(context.state().total()));
  }

  private static String stored(TestKit<?> kit) {
    return kit.stored().getData().toStringUtf8();
  }

  @Test
  void aStateCheckReportsUnknownFields() {
    Action<Void, Void> check = Action.json("$check", Void.class, Void.class);
    TestKit<Cart> kit = TestKit.of(cart().build(), "c").withStored("{\"sum\":5,\"items\":[{\"sku\":\"a\",\"pieces\":2}]}", 0);
    assertFails("STATE_UNREADABLE", () -> kit.call(check, null), "does not read: pieces, sum;");
    kit.withStored("{\"total\":5}", 0).call(check, null);
  }

  @Test
  void aTurnOnAnOldVersionPreservesUnknownFields() {
    TestKit<Cart> kit = TestKit.of(cart().build(), "c");
    String newer =
        "{\"total\":5,\"currency\":\"EUR\",\"home\":{\"city\":\"Kiel\",\"zip\":\"24103\"},"
            + "\"items\":[{\"sku\":\"a\",\"count\":1,\"gift\":true},{\"sku\":\"b\",\"count\":1,\"gift\":false},"
            + "{\"sku\":\"c\",\"count\":3}],\"coupons\":[1.10,{\"x\":null}]}";
    kit.withStored(newer, 0);
    kit.call(CHANGE, NOTHING);
    kit.call(LOOK, null);
    assertEquals(newer, stored(kit));
    kit.call(CHANGE, new Change(2, "Bonn", "a", Map.of("b", 9)));
    assertEquals(
        "{\"total\":7,\"home\":{\"city\":\"Bonn\",\"zip\":\"24103\"},"
            + "\"items\":[{\"sku\":\"b\",\"count\":9,\"gift\":false},{\"sku\":\"c\",\"count\":3}],"
            + "\"currency\":\"EUR\",\"coupons\":[1.10,{\"x\":null}]}",
        stored(kit));
  }

  @JsonIgnoreProperties(ignoreUnknown = true)
  record Purse(long cents) {}

  @Test
  void aTypeThatIgnoresUnknownFieldsStillPreservesThem() {
    Action<Void, Void> spend = Action.json("spend", Void.class, Void.class);
    for (Codec<Purse> codec : List.of(Codecs.json(Purse.class), Codecs.<Purse>json(new ObjectMapper(), Purse.class))) {
      JsonActor<Purse> purse =
          JsonActor.define("Purse", codec)
              .action(spend, noReply((context, none) -> context.update(state -> new Purse(state.cents() - 1))))
              .build();
      TestKit<Purse> kit = TestKit.of(purse, "p").withStored("{\"cents\":5,\"owner\":{\"name\":\"Ada\"}}", 0);
      kit.call(spend, null);
      assertEquals("{\"cents\":4,\"owner\":{\"name\":\"Ada\"}}", stored(kit));
    }
  }

  @Test
  void aMigrationRunsBeforeAnyOtherCodeAndIsStoredWithTheNextChange() {
    JsonActor<Cart> second =
        cart()
            .version(
                2,
                (state, from) -> {
                  ObjectNode old = (ObjectNode) state;
                  if (from < 1) {
                    old.set("total", old.required("sum"));
                    old.remove("sum");
                  }
                  old.putObject("home").put("city", "v" + from);
                  return old;
                })
            .init(context -> assertTrue(context.state().home().city().startsWith("v")))
            .build();
    TestKit<Cart> kit = TestKit.of(second, "c").withStored("{\"sum\":5,\"items\":[],\"extra\":1}", 0);
    assertEquals(new Cart(5, new Address("v0"), List.of()), kit.state());
    kit.call(LOOK, null);
    assertEquals("application/json", kit.stored().getContentType());
    kit.call(CHANGE, new Change(1, null, null, Map.of()));
    assertEquals("application/json; version=2", kit.stored().getContentType());
    assertEquals("{\"total\":6,\"home\":{\"city\":\"v0\"},\"items\":[],\"extra\":1}", stored(kit));
    kit.restart();
    assertEquals(6, kit.call(LOOK, null));
  }

  private static final Action<Long, Long> ADD = Action.json("add", Long.class, Long.class);

  private static JsonActor.Builder<Int64Value> counter() {
    return JsonActor.define("Counter", Int64Value.class)
        .initial(Int64Value::getDefaultInstance)
        .action(
            ADD,
            (context, amount) ->
                context.reply(context.update(state -> Int64Value.of(state.getValue() + amount)).getValue()));
  }

  @Test
  void aJsonStateIsMigratedToProtobuf() throws Exception {
    JsonActor<Int64Value> first =
        counter().messageVersion(1, (state, from) -> Int64Value.of(state.required("total").asLong())).build();
    TestKit<Int64Value> kit = TestKit.of(first, "c").withStored("{\"total\":41}", 0);
    assertEquals(Int64Value.of(41), kit.state());
    kit.call(ADD, 0L);
    assertEquals("application/json", kit.stored().getContentType());
    assertEquals(42, kit.call(ADD, 1L));
    assertEquals("application/protobuf; version=1", kit.stored().getContentType());
    assertEquals("google.protobuf.Int64Value", kit.stored().getTypeUrl());
    assertEquals(Int64Value.of(42), Int64Value.parseFrom(kit.stored().getData()));

    JsonActor<Int64Value> second =
        counter()
            .messageVersion(
                2,
                (state, from) -> {
                  throw new AssertionError("it is a message already");
                })
            .build();
    assertEquals(43, TestKit.of(second, "c").withStored(kit.stored()).call(ADD, 1L));
    assertFails("STATE_UNREADABLE", () -> TestKit.of(counter().build(), "c").withStored("{\"total\":1}", 0).call(ADD, 1L));
  }

  @Test
  void withStateUsesTheCurrentVersion() {
    JsonActor<Cart> second =
        cart()
            .version(
                2,
                (state, from) -> {
                  throw new AssertionError("it is of today");
                })
            .build();
    TestKit<Cart> kit = TestKit.of(second, "c").withState(new Cart(5, new Address("Kiel"), List.of()));
    assertEquals(5, kit.call(LOOK, null));
    assertEquals("application/json; version=2", kit.stored().getContentType());
  }

  @Test
  void aReadOnlyActionsChangeIsDiscardedAndLoggedOnce() {
    Action<Void, List<Integer>> sorted = new Action<>("sorted", Codecs.json(Void.class), Codecs.json(new TypeReference<>() {}));
    Action<Void, Integer> more = Action.json("more", Void.class, Integer.class);
    JsonActor<Map<String, List<Integer>>> scores =
        JsonActor.define("Scores", Codecs.json(new TypeReference<Map<String, List<Integer>>>() {}))
            .initial(() -> Map.of("all", List.of(3, 1, 2)))
            .readOnly(
                sorted,
                (context, none) -> {
                  context.state().computeIfAbsent("none", name -> new ArrayList<>());
                  context.state().get("all").sort(null);
                  return context.reply(context.state().get("all"));
                })
            .readOnly(
                more,
                (context, none) -> {
                  context.state().get("all").set(1, 9);
                  return context.reply(context.state().get("all").get(1));
                })
            .build();
    TestKit<Map<String, List<Integer>>> kit = TestKit.of(scores, "s").withState(Map.of("all", List.of(3, 1, 2)));
    try (HostLog log = new HostLog()) {
      assertEquals(List.of(1, 2, 3), kit.call(sorted, null));
      assertEquals(List.of(), List.copyOf(log.lines()));
      assertEquals(9, kit.call(more, null));
      assertEquals(9, kit.call(more, null));
      assertEquals(List.of(3, 1, 2), kit.state().get("all"));
      assertEquals(1, log.lines().size());
      String line = log.lines().remove();
      assertTrue(line.startsWith("default:Scores/s more is read-only, so its change to state.all[1] is discarded"), line);
    }
  }

  @Test
  void aStateThatThisVersionCannotReadIsKeptAndNothingRuns() {
    TestKit<Cart> kit = TestKit.of(cart().build(), "c").withStored("{\"total\":5}", 3);
    CallException newer = assertThrows(CallException.class, () -> kit.call(LOOK, null));
    assertEquals("STATE_UNREADABLE", newer.reason());
    assertFalse(newer.fromActor());
    assertTrue(newer.getMessage().contains("version 3"), newer.getMessage());
    kit.withStored("{\"total\":\"five\"}", 0);
    assertFails("STATE_UNREADABLE", () -> kit.call(LOOK, null), ".total");
    assertEquals("{\"total\":\"five\"}", stored(kit));
  }

  @Test
  void anInitialStateIsStoredOnceAnActionHasReadIt() {
    record Token(String text) {}
    Action<Void, String> get = Action.json("get", Void.class, String.class);
    JsonActor<Token> actor =
        JsonActor.define("Token", Token.class)
            .initial(() -> new Token(UUID.randomUUID().toString()))
            .action(get, (context, none) -> context.reply(context.state().text()))
            .build();
    TestKit<Token> kit = TestKit.of(actor, "t");
    String first = kit.call(get, null);
    kit.restart();
    assertEquals(first, kit.call(get, null));
  }

  @Test
  void aStateThatCouldNotBeReadAgainIsNotCommitted() {
    record Box(Object any) {}
    Action<Boolean, Void> put = Action.json("put", Boolean.class, Void.class);
    JsonActor<Box> actor =
        JsonActor.define("Box", Box.class)
            .initial(() -> new Box(null))
            .action(
                put,
                noReply((context, good) -> context.setState(new Box(List.of(0, Map.of("price", good ? 1.5 : Double.NaN))))))
            .build();
    TestKit<Box> kit = TestKit.of(actor, "b");
    kit.call(put, true);
    CallException refused = assertThrows(CallException.class, () -> kit.call(put, false));
    assertTrue(refused.crashed());
    assertTrue(refused.getMessage().contains("state.any[1].price: NaN"), refused.getMessage());
    assertEquals("{\"any\":[0,{\"price\":1.5}]}", stored(kit));
  }
}
