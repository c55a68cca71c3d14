package io.callboard.sdk;

import static io.callboard.sdk.support.Errors.assertFails;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.sdk.testkit.TestCall;
import io.callboard.sdk.testkit.TestKit;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

/** The test kit enforces the limits and timeouts of a node. */
class KitLimitsTest {
  private interface Body {
    Reply<String> run(Context<String> context) throws Exception;
  }

  private interface Step {
    void run(Context<String> context) throws Exception;
  }

  private static final int MIB = 1 << 20;
  private static final Action<String, String> GO = Action.json("go", String.class, String.class);
  private static final ActorId OTHER = ActorId.of("Other", "o");
  private static final Map<String, String> MANY = IntStream.range(0, 65).boxed().collect(Collectors.toMap(Object::toString, one -> ""));

  /** Defines an actor whose action changes the state and then runs the body. */
  private static JsonActor.Builder<String> subject(Body body) {
    return JsonActor.define("Subject", String.class)
        .initial(() -> "")
        .action(
            GO,
            (context, argument) -> {
              context.setState("ran");
              return body.run(context);
            });
  }

  private static Body doing(Step step) {
    return context -> {
      step.run(context);
      return context.reply("");
    };
  }

  private static TestKit<String> kit(Body body, String key) {
    TestKit<String> kit = TestKit.of(subject(body).build(), key).stub("Other", GO, (other, argument) -> "");
    kit.add(subject(body).build(), "added");
    return kit;
  }

  private static void assertDiscarded(String reason, TestKit<String> kit, String argument, TestCall how) {
    assertFails(reason, () -> kit.call(GO, argument, how));
    assertFalse(kit.hasState());
    assertEquals(List.of(), kit.effects());
  }

  private static void assertDiscarded(String reason, Body body) {
    assertDiscarded(reason, kit(body, "k"), "", TestCall.plain());
  }

  @Test
  void aCallOverALimitIsRefused() {
    Body tags = doing(context -> context.setTag("a", "x".repeat(4091)));
    TestCall plain = TestCall.plain();
    assertDiscarded("PAYLOAD_TOO_LARGE", kit(tags, "k"), "x".repeat(MIB), plain);
    assertDiscarded("METADATA_TOO_LARGE", kit(tags, "k"), "", plain.withMetadata(MANY));
    assertDiscarded("METADATA_TOO_LARGE", kit(tags, "k"), "", plain.withMetadata(Map.of("a", "x".repeat(8192))));
    assertDiscarded("INVALID_ARGUMENT", kit(tags, "k"), "", plain.withRequestId("é".repeat(65)));
    assertDiscarded("INVALID_ACTOR_KEY", kit(tags, "é".repeat(257)), "", plain);
    kit(tags, "k".repeat(512)).call(GO, "x".repeat(MIB - 2), plain.withRequestId("i".repeat(128)).withMetadata(Map.of("a", "x".repeat(8191))));
  }

  @Test
  void aTurnOverALimitIsDiscarded() {
    assertDiscarded("PAYLOAD_TOO_LARGE", context -> context.reply("x".repeat(MIB)));
    assertDiscarded("STATE_TOO_LARGE", doing(context -> context.setState("x".repeat(2 * MIB))));
    assertDiscarded("STATE_TOO_LARGE", doing(context -> context.setTag("a", "x".repeat(4092))));
    assertDiscarded("METADATA_TOO_LARGE", doing(context -> MANY.forEach(context::setReplyMetadata)));
    assertDiscarded("PAYLOAD_TOO_LARGE", doing(context -> context.call(OTHER, GO, "x".repeat(MIB))));
    assertDiscarded("INVALID_HOST_ANSWER", doing(context -> context.tell(ActorId.of("Other", "k".repeat(513)).action(GO).with(""))));
    assertDiscarded("INVALID_HOST_ANSWER", doing(context -> context.tell(OTHER.action(GO).with(""), Duration.ofDays(40_000))));
    assertDiscarded("INVALID_ARGUMENT", doing(context -> IntStream.range(0, 1025).forEach(one -> context.call(OTHER, GO, ""))));
    assertDiscarded("CALL_CYCLE", doing(context -> context.call(ActorId.of("Subject", context.self().key() + "k"), GO, "")));
    assertDiscarded("CALL_CYCLE", context -> context.pipe(context.self().action(GO).with("")));
    TestKit<String> far = kit(context -> context.pipe(ActorId.of("Subject", context.self().key() + "k").action(GO).with("")), "k");
    assertFails("CHAIN_TOO_LONG", () -> far.call(GO, ""));
  }

  @Test
  void aOneWayCallThatSendsAnOversizedArgumentIsNotRetried() {
    List<String> keys = new ArrayList<>();
    Step step =
        context -> {
          keys.add(context.self().key());
          if (context.caller().isEmpty()) {
            context.tell(ActorId.of("Subject", "told").action(GO).with(""));
          } else {
            context.call(OTHER, GO, "x".repeat(MIB));
          }
        };
    TestKit<String> kit = kit(doing(step), "k");
    kit.call(GO, "");
    kit.clock().advance(Duration.ofHours(1));
    assertEquals(List.of("k", "told"), keys);
  }

  @Test
  void aTurnOverItsTimeoutRunsThreeTimes() {
    List<Body> slow =
        List.of(
            doing(context -> context.cancellation().sleep(Duration.ofHours(1))),
            doing(context -> Thread.sleep(30)),
            context -> context.reply(new CompletableFuture<String>()));
    for (Body body : slow) {
      List<Integer> attempts = new ArrayList<>();
      Body counted =
          context -> {
            attempts.add(context.attempt());
            return body.run(context);
          };
      TestKit<String> kit = TestKit.of(subject(counted).turnTimeout(GO, Duration.ofMillis(20)).build(), "k");
      assertDiscarded("TURN_CRASHED_HOST", kit, "", TestCall.plain().withRequestId("once"));
      assertDiscarded("TURN_CRASHED_HOST", kit, "", TestCall.plain().withRequestId("once"));
      assertEquals(List.of(1, 2, 3), attempts);
    }
  }

  @Test
  void aCallerThatTimesOutFirstGetsNoOutcome() {
    TestKit<String> kit = kit(doing(context -> context.cancellation().sleep(Duration.ofHours(1))), "k");
    CallOptions options = CallOptions.DEFAULT.withTimeout(Duration.ofMillis(20));
    CallException error = assertThrows(CallException.class, () -> kit.call(ActorId.of("Subject", "k"), GO, "", options));
    assertEquals(List.of("DEADLINE_EXCEEDED", RetryAdvice.SAME_ID), List.of(error.reason(), error.retry()));
  }

  @Test
  void anOutcomeIsForgottenAfterTenMinutes() {
    TestKit<String> kit = kit(context -> context.reply(context.now().toString()), "k");
    TestCall same = TestCall.plain().withRequestId("same");
    String first = kit.call(GO, "", same);
    kit.clock().advance(Duration.ofMinutes(9));
    assertEquals(first, kit.call(GO, "", same));
    kit.clock().advance(Duration.ofMinutes(2));
    assertEquals(kit.clock().instant().toString(), kit.call(GO, "", same));
  }

  @Test
  void aTypeThatANodeWouldRefuseIsRefused() {
    JsonActor<Void> spaced = JsonActor.define("My cart", Void.class).action(GO, (context, text) -> context.reply(text)).build();
    assertTrue(assertThrows(IllegalArgumentException.class, () -> TestKit.of(spaced, "k")).getMessage().contains("type name"));
  }
}
