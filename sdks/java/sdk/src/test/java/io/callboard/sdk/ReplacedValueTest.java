package io.callboard.sdk;

import static io.callboard.sdk.support.Handlers.noReply;
import static org.junit.jupiter.api.Assertions.assertEquals;

import io.callboard.sdk.testkit.TestKit;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

/** Tests that fields added by a newer version stay with their object, and never move to an object that replaces it. */
class ReplacedValueTest {
  record Payment(String id, String card, long amount, boolean gift) {}

  record Till(Payment last, Map<String, Payment> open, List<Payment> all) {}

  static final Action<Till, Void> PUT = Action.json("put", Till.class, Void.class);

  static final JsonActor<Till> TILL =
      JsonActor.define("Till", Till.class)
          .initial(() -> new Till(null, Map.of(), List.of()))
          .action(PUT, noReply((context, till) -> context.setState(till)))
          .build();

  private static final String NEW = ",\"authorized\":true";

  private static String json(String id, String card, long amount, String more) {
    String name = id == null ? "null" : "\"" + id + "\"";
    return "{\"id\":" + name + ",\"card\":\"" + card + "\",\"amount\":" + amount + ",\"gift\":false" + more + "}";
  }

  private static String state(String last, String open, String all) {
    return "{\"last\":" + last + ",\"open\":{" + open + "},\"all\":[" + all + "]}";
  }

  private static String after(String stored, Till next) {
    TestKit<Till> kit = TestKit.of(TILL, "t").withStored(stored, 0);
    kit.call(PUT, next);
    return kit.stored().getData().toStringUtf8();
  }

  private static String last(String before, Payment next) {
    return after(state(before, "", ""), new Till(next, Map.of(), List.of()));
  }

  @Test
  void aReplacementPaymentDoesNotInheritTheAuthorization() {
    String before = json(null, "visa", 5, NEW);
    assertEquals(state(json(null, "amex", 7, ""), "", ""), last(before, new Payment(null, "amex", 7, false)));
    assertEquals(state(json(null, "visa", 7, NEW), "", ""), last(before, new Payment(null, "visa", 7, false)));
  }

  @Test
  void aSharedFlagDoesNotMakeTwoPaymentsTheSameObject() {
    String before = json(null, "visa", 5, NEW).replace("\"gift\":false", "\"gift\":true");
    String after = json(null, "amex", 7, "").replace("\"gift\":false", "\"gift\":true");
    assertEquals(state(after, "", ""), last(before, new Payment(null, "amex", 7, true)));
  }

  @Test
  void anIdDecidesWhetherAPaymentIsTheSame() {
    String before = json("p1", "visa", 5, NEW);
    assertEquals(state(json("p2", "visa", 5, ""), "", ""), last(before, new Payment("p2", "visa", 5, false)));
    assertEquals(state(json("p1", "amex", 7, NEW), "", ""), last(before, new Payment("p1", "amex", 7, false)));
  }

  @Test
  void replacedValuesAreAlsoDetectedInMapsAndLists() {
    String open = "\"a\":" + json(null, "visa", 5, NEW) + ",\"b\":" + json(null, "visa", 6, NEW);
    Till next =
        new Till(
            null,
            Map.of("a", new Payment(null, "amex", 1, false), "b", new Payment(null, "visa", 7, false)),
            List.of(new Payment(null, "amex", 1, false), new Payment(null, "visa", 6, false)));
    assertEquals(
        state(
            "null",
            "\"a\":" + json(null, "amex", 1, "") + ",\"b\":" + json(null, "visa", 7, NEW),
            json(null, "amex", 1, "") + "," + json(null, "visa", 6, NEW)),
        after(state("null", open, json(null, "visa", 5, NEW) + "," + json(null, "visa", 6, NEW)), next));
  }

  @Test
  void equalPaymentsDoNotInheritUnknownFields() {
    String twin = json(null, "visa", 5, ",\"order\":1");
    String other = json(null, "visa", 5, ",\"order\":2");
    Payment seen = new Payment(null, "visa", 5, false);
    String stored = state("null", "", twin + "," + other);
    assertEquals(state("null", "", json(null, "visa", 5, "")), after(stored, new Till(null, Map.of(), List.of(seen))));
    assertEquals(
        state(json(null, "amex", 1, ""), "", twin + "," + other),
        after(stored, new Till(new Payment(null, "amex", 1, false), Map.of(), List.of(seen, seen))));
  }
}
