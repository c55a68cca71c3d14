package io.callboard.sdk;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.sdk.testkit.TestCall;
import io.callboard.sdk.testkit.TestKit;
import java.math.BigDecimal;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.function.Supplier;
import org.junit.jupiter.api.Test;

/** Tests sagas with crashing actors, hosts of other versions, and large numbers. */
class SagaFailureTest {
  record State(SagaProgress saga) {}

  record Order(BigDecimal amount, Object note) {}

  private static final Action<Order, Long> CHARGE = Action.json("charge", Order.class, Long.class);
  private static final Action<Order, Long> REFUND = Action.json("refund", Order.class, Long.class);
  private static final Action<Order, String> START = Action.json("start", Order.class, String.class);
  private static final Order ORDER = new Order(new BigDecimal("12345678901234567.8900"), null);
  private static final ActorId CARD = ActorId.of("Card", "c");

  private static JsonActor<State> coordinator(Saga<State, Order> saga) {
    return JsonActor.define("Shop", State.class)
        .initial(() -> new State(null))
        .action(START, (context, order) -> context.reply(saga.start(context, order)))
        .action(Saga.ACTION, saga::turn)
        .build();
  }

  private static Saga.Builder<State, Order> saga() {
    return Saga.<State, Order>builder(Order.class).progress(State::saga, (state, progress) -> new State(progress));
  }

  private static Order charge(Context<State> context, Order order) {
    context.call(CARD, CHARGE, order);
    return order;
  }

  private static Order refund(Context<State> context, Order order) {
    context.call(CARD, REFUND, order);
    return order;
  }

  /** Runs a one-step saga whose first calls fail. Returns the request ids of all its calls. */
  private static List<String> play(TestKit<State> kit, int failures, Supplier<ActorError> failure) {
    int[] left = {failures};
    kit.stub(
        "Card",
        CHARGE,
        (key, order) -> {
          if (left[0]-- > 0) {
            throw failure.get();
          }
          return 1L;
        });
    kit.stub("Card", REFUND, (key, order) -> 1L);
    kit.call(START, ORDER);
    kit.clock().advance(Duration.ofMinutes(5));
    return ids(kit);
  }

  private static List<String> ids(TestKit<State> kit) {
    return kit.calls().stream().map(call -> call.requestId().replaceFirst("^[^/]*", "ID")).toList();
  }

  private static ActorError crash() {
    return new ActorError(ErrorCode.INTERNAL, "ACTION_ERROR", "the line broke").asCrash();
  }

  @Test
  void aCalledActorThatCrashedIsCalledAgainWithNewId() {
    TestKit<State> kit = TestKit.of(coordinator(saga().step("pay", SagaFailureTest::charge).build()), "s");
    assertEquals(List.of("ID/pay/0", "ID/pay/0/1", "ID/pay/0/2"), play(kit, 2, SagaFailureTest::crash));
    assertEquals(SagaStatus.DONE, kit.state().saga().status());
    assertTrue(kit.calls().stream().allMatch(call -> call.metadata().get("callboard-key").endsWith("/pay/0")));
  }

  @Test
  void aRetryableErrorIsRetriedWithTheSameId() {
    TestKit<State> kit = TestKit.of(coordinator(saga().step("pay", SagaFailureTest::charge).build()), "s");
    Supplier<ActorError> busy =
        () -> new ActorError(ErrorCode.UNAVAILABLE, "BUSY", "later, please").tryAgain(Duration.ofSeconds(3));
    assertEquals(List.of("ID/pay/0", "ID/pay/0"), play(kit, 1, busy));
    assertEquals(SagaStatus.DONE, kit.state().saga().status());
  }

  @Test
  void aStepThatRunsOutOfAttemptsIsCompensatedToo() {
    Saga<State, Order> saga = saga().attempts(2).step("pay", SagaFailureTest::charge, SagaFailureTest::refund).build();
    TestKit<State> kit = TestKit.of(coordinator(saga), "s");
    assertEquals(List.of("ID/pay/0", "ID/pay/0/1", "ID/pay/undo/0"), play(kit, 9, SagaFailureTest::crash));
    assertEquals(SagaStatus.COMPENSATED, kit.state().saga().status());
    assertEquals("ACTION_ERROR", kit.state().saga().error().reason());
  }

  @Test
  void aJvmErrorIsRetriedLikeAnyOther() {
    int[] runs = {0};
    Saga<State, Order> saga =
        saga()
            .step(
                "pay",
                (context, order) -> {
                  if (++runs[0] < 3) {
                    throw new NoClassDefFoundError("com/example/Gone");
                  }
                  return order;
                })
            .build();
    TestKit<State> kit = TestKit.of(coordinator(saga), "s");
    kit.call(START, ORDER);
    kit.clock().advance(Duration.ofSeconds(2));
    assertEquals(SagaStatus.DONE, kit.state().saga().status());
  }

  @Test
  void amountsStayExactAndUnstorableDataFailsItsStep() {
    List<BigDecimal> seen = new ArrayList<>();
    Saga<State, Order> saga =
        saga()
            .attempts(2)
            .step(
                "see",
                (context, order) -> {
                  seen.add(order.amount());
                  return order;
                })
            .step("spoil", (context, order) -> new Order(order.amount(), Map.of("at", context.now())))
            .build();
    TestKit<State> kit = TestKit.of(coordinator(saga), "s");
    kit.call(START, ORDER);
    kit.clock().advance(Duration.ofMinutes(1));
    assertEquals(List.of(ORDER.amount()), seen);
    assertEquals(SagaStatus.COMPENSATED, kit.state().saga().status());
    assertEquals("spoil", kit.state().saga().error().step());
    assertEquals("ACTION_ERROR", kit.state().saga().error().reason());
  }

  private static String storedFailure(Saga.Do<State, Order> step, JsonActor.Builder<Void> card) {
    TestKit<State> kit = TestKit.of(coordinator(saga().attempts(1).step("pay", step).build()), "s");
    kit.add(card.build(), "c");
    kit.call(START, ORDER);
    kit.deliver();
    return kit.state().saga().error().message();
  }

  private static JsonActor.Builder<Void> cardThrowing(RuntimeException error) {
    return JsonActor.define("Card", Void.class)
        .action(
            CHARGE,
            (context, order) -> {
              throw error;
            });
  }

  @Test
  void theProgressHoldsTheTextOfDeclaredErrorsButNotOfCrashes() {
    RuntimeException crash = new IllegalStateException("password=hunter2");
    Saga.Do<State, Order> crashes =
        (context, order) -> {
          throw crash;
        };
    Saga.Do<State, Order> asksForARetry =
        (context, order) -> {
          try {
            return charge(context, order);
          } catch (ActorError error) {
            throw error.tryAgain();
          }
        };
    JsonActor.Init<Void> badInit =
        context -> {
          throw crash;
        };
    for (String message :
        List.of(
            storedFailure(crashes, cardThrowing(crash)),
            storedFailure(SagaFailureTest::charge, cardThrowing(crash)),
            storedFailure(SagaFailureTest::charge, cardThrowing(crash).init(badInit)),
            storedFailure(asksForARetry, cardThrowing(crash)))) {
      assertTrue(message.contains("unexpected error") && !message.contains("hunter2"), message);
    }
    ActorError declined = new ActorError(ErrorCode.FAILED_PRECONDITION, "DECLINED", "the card is blocked");
    assertEquals("the card is blocked", storedFailure(SagaFailureTest::charge, cardThrowing(declined)));
  }

  @Test
  void aSagaWaitsForAVersionThatKnowsItsStepUnderAnyName() {
    Saga.Do<State, Order> fails =
        (context, order) -> {
          throw new IllegalStateException("the bank is away");
        };
    TestKit<State> newer = TestKit.of(coordinator(saga().step("insure", fails).build()), "s");
    newer.call(START, ORDER);
    newer.deliver();
    SagaProgress left = newer.state().saga();

    TestKit<State> older = TestKit.of(coordinator(saga().step("pay", SagaFailureTest::charge).build()), "s");
    older.withStored(newer.stored());
    older.call(Saga.ACTION, new SagaTurn(left.id(), left.turn(), 0));
    older.call(Saga.ACTION, new SagaTurn(left.id(), 0, left.turn()));
    older.clock().advance(Duration.ofMinutes(10));
    assertEquals(newer.stored(), older.stored());

    Saga<State, Order> renamed = saga().step("insurance", SagaFailureTest::charge).formerly("insure").build();
    TestKit<State> next = TestKit.of(coordinator(renamed), "s").withStored(older.stored());
    next.stub("Card", CHARGE, (key, order) -> 1L);
    next.call(Saga.ACTION, new SagaTurn(left.id(), 0, left.turn()));
    next.clock().advance(Duration.ofSeconds(1));
    assertEquals(SagaStatus.DONE, next.state().saga().status());
    assertEquals(List.of("ID/insure/0"), ids(next));
  }

  @Test
  void aRetryAfterACrashKeepsTheIdempotencyKeyAndNestedCallIds() {
    Action<Void, String> pay = Action.json("pay", Void.class, String.class);
    JsonActor<State> payment =
        JsonActor.define("Payment", State.class)
            .initial(() -> new State(null))
            .action(
                pay,
                (context, none) -> {
                  context.call(CARD, CHARGE, ORDER);
                  return context.reply(context.idempotencyKey());
                })
            .build();
    TestKit<State> kit = TestKit.of(payment, "p");
    kit.stub("Card", CHARGE, (key, order) -> 1L);
    for (String id : List.of("S/pay/0", "S/pay/0/1")) {
      TestCall call = TestCall.plain().withRequestId(id).withMetadata(Map.of("callboard-key", "S/pay/0"));
      assertEquals("S/pay/0", kit.call(pay, null, call));
    }
    // These ids are the same in every SDK.
    assertEquals(
        List.of("S/pay/0/0-dfe0f2f1", "S/pay/0/0-dfe0f2f1"), kit.calls().stream().map(call -> call.requestId()).toList());
  }
}
