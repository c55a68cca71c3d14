package io.callboard.sdk;

import static io.callboard.sdk.support.Errors.assertFails;
import static io.callboard.sdk.support.Handlers.noReply;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.sdk.testkit.Fault;
import io.callboard.sdk.testkit.TestCall;
import io.callboard.sdk.testkit.TestKit;
import java.math.BigDecimal;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;

class TestKitTest {
  record State(List<String> items, int lives) {}

  record Put(String item) {}

  private static final Action<Put, Integer> PUT = Action.json("put", Put.class, Integer.class);
  private static final Action<Put, Integer> FAIL = Action.json("fail", Put.class, Integer.class);
  private static final Action<Put, Integer> CRASH = Action.json("crash", Put.class, Integer.class);
  private static final Action<Void, Integer> COUNT = Action.json("count", Void.class, Integer.class);
  private static final Action<Void, String> FACTS = Action.json("facts", Void.class, String.class);
  private static final Action<Put, Integer> ASK = Action.json("ask", Put.class, Integer.class);
  private static final Action<Put, Void> LATER = Action.json("later", Put.class, Void.class);

  private final TestKit<State> kit =
      TestKit.of(
          JsonActor.define("List", State.class)
              .initial(() -> new State(new ArrayList<>(), 0))
              .idleTimeout(Duration.ofMinutes(5))
              .init(c -> c.update(s -> new State(s.items(), s.lives() + 1)))
              .action(
                  PUT,
                  (c, put) -> {
                    // Modify the state in place, as a careless action would.
                    c.state().items().add(put.item());
                    c.setTag("last", put.item());
                    return c.reply(c.state().items().size());
                  })
              .action(
                  FAIL,
                  (c, put) -> {
                    c.state().items().add(put.item());
                    c.setTag("last", put.item());
                    throw new ActorError(ErrorCode.FAILED_PRECONDITION, "FULL", "no room").with("max", "3");
                  })
              .action(
                  CRASH,
                  (c, put) -> {
                    c.state().items().add(put.item());
                    throw new IllegalStateException("boom");
                  })
              .readOnly(
                  COUNT,
                  (c, none) -> {
                    c.state().items().add("a reading action changes nothing");
                    return c.reply(c.state().items().size() - 1);
                  })
              .action(
                  FACTS,
                  (c, none) ->
                      c.reply(
                          c.self() + " " + c.attempt() + " " + c.requestId() + " " + c.caller().orElse(null) + " "
                              + c.metadata() + " " + c.now()))
              .action(ASK, (c, put) -> c.reply(c.callAsync(ActorId.of("Other", put.item()), PUT, put)))
              .action(
                  LATER,
                  (c, put) -> {
                    c.cancellation().throwIfCancelled();
                    return c.reply(CompletableFuture.runAsync(() -> c.setTag("later", put.item())));
                  })
              .build(),
          "k");

  @Test
  void stateChangedInPlaceIsCommittedOnReturnAndDiscardedOnThrow() {
    assertEquals(1, kit.call(PUT, new Put("a")));
    ActorError full = assertThrows(ActorError.class, () -> kit.call(FAIL, new Put("b")));
    assertEquals("FULL", full.reason());
    assertEquals("3", full.metadata().get("max"));
    CallException crash = assertThrows(CallException.class, () -> kit.call(CRASH, new Put("c")));
    assertEquals("ACTION_ERROR", crash.reason());
    assertInstanceOf(IllegalStateException.class, crash.getCause());
    assertEquals(1, kit.call(COUNT, null));
    assertEquals(1, kit.call(COUNT, null));
    assertEquals(List.of("a"), kit.state().items());
    assertEquals(Map.of("last", "a"), kit.tags());
  }

  @Test
  void aRepeatedRequestIdReturnsTheStoredReplyOrError() {
    TestCall once = TestCall.plain().withRequestId("r1");
    assertEquals(1, kit.call(PUT, new Put("a"), once));
    assertEquals(1, kit.call(PUT, new Put("a"), once));
    assertFails("REQUEST_ID_REUSED", () -> kit.call(PUT, new Put("b"), once));
    TestCall failing = TestCall.plain().withRequestId("r2");
    for (int i = 0; i < 2; i++) {
      assertEquals(
          "FULL", assertThrows(ActorError.class, () -> kit.call(FAIL, new Put("b"), failing)).reason());
    }
    assertEquals(List.of("a"), kit.state().items());
  }

  @Test
  void aFaultBeforeTheCommitRunsTheTurnAgainAndOneAfterItLosesTheReply() {
    assertEquals(1, kit.call(PUT, new Put("a"), TestCall.plain().withFault(Fault.BEFORE_COMMIT)));
    TestCall lost = TestCall.plain().withRequestId("r1").withFault(Fault.AFTER_COMMIT);
    CallException unknown = assertThrows(CallException.class, () -> kit.call(PUT, new Put("b"), lost));
    assertEquals(RetryAdvice.SAME_ID, unknown.retry());
    assertEquals(2, kit.call(PUT, new Put("b"), TestCall.plain().withRequestId("r1")));
  }

  @Test
  void anIdleActorIsReactivatedWithInit() {
    kit.call(COUNT, null);
    kit.clock().advance(Duration.ofMinutes(4));
    assertTrue(kit.isActive());
    kit.clock().advance(Duration.ofMinutes(1));
    assertFalse(kit.isActive());
    kit.call(COUNT, null);
    kit.restart();
    assertEquals(3, kit.activations());
    assertEquals(3, kit.state().lives());
  }

  @Test
  void theContextExposesThePropertiesOfTheCall() {
    Instant now = kit.clock().instant();
    TestCall call =
        TestCall.plain()
            .withRequestId("r9")
            .withAttempt(2)
            .withCaller(new ActorId("default", "Boss", "b"))
            .withMetadata(Map.of("trace", "t"));
    assertEquals("default:List/k 2 r9 default:Boss/b {trace=t} " + now, kit.call(FACTS, null, call));
  }

  @Test
  void callsToOthersAreStubbedAndListed() {
    kit.stub("Other", PUT, (key, put) -> key.length());
    assertEquals(3, kit.call(ASK, new Put("abc")));
    assertEquals("Other/abc put", kit.calls().get(0).toString());
    assertEquals(new Put("abc"), kit.calls().get(0).argument(PUT));
    kit.stub(
        "Other",
        PUT,
        (key, put) -> {
          throw new ActorError(ErrorCode.NOT_FOUND, "NO_SUCH_LIST", "made up");
        });
    assertEquals(
        "NO_SUCH_LIST", assertThrows(ActorError.class, () -> kit.call(ASK, new Put("x"))).reason());
    assertEquals(2, kit.calls().size());
  }

  @Test
  void aForgottenStubFailsTheTest() {
    AssertionError error = assertThrows(AssertionError.class, () -> kit.call(ASK, new Put("x")));
    assertTrue(error.getMessage().contains("which has no stub"), error.getMessage());
  }

  @Test
  void cancellationAndLateRepliesWorkAsInAHost() {
    assertFails("CANCELLED", () -> kit.call(LATER, new Put("x"), TestCall.plain().withCancellation()));
    kit.call(LATER, new Put("x"));
    assertEquals("x", kit.tags().get("later"));
  }

  @Test
  void aNullPointerErrorListsTheNullFieldsOfTheArgument() {
    record Money(BigDecimal amount, String currency) {}
    record Deposit(Money money, String note) {}
    Action<Deposit, Void> deposit = Action.json("deposit", Deposit.class, Void.class);
    JsonActor<String> bank =
        JsonActor.define("Bank", String.class)
            .initial(() -> "")
            .action(deposit, noReply((context, one) -> Objects.requireNonNull(one.money().amount())))
            .build();
    CallException refused =
        assertThrows(
            CallException.class, () -> TestKit.of(bank, "b").call(deposit, new Deposit(new Money(null, "EUR"), "")));
    assertTrue(
        refused.getMessage().endsWith("NullPointerException (null or missing: argument.money.amount)"), refused.getMessage());
  }

  @Test
  void thePrincipalPropagatesToSideEffectsAndCannotBeForged() {
    Action<String, String> who = Action.json("who", String.class, String.class);
    Action<Void, String> ask = Action.json("ask", Void.class, String.class);
    List<String> told = new ArrayList<>();
    JsonActor<String> inner =
        JsonActor.define("Inner", String.class)
            .initial(() -> "")
            .action(
                who,
                (c, how) -> {
                  told.add(how + " " + c.principal().orElse("nobody") + " " + c.metadata());
                  return c.reply(how);
                })
            .build();
    TestKit<String> outer =
        TestKit.of(
            JsonActor.define("Outer", String.class)
                .initial(() -> "")
                .action(
                    ask,
                    (c, none) -> {
                      ActorId other = ActorId.of("Inner", "i");
                      Map<String, String> forged = Map.of("callboard-principal", "key:root");
                      c.call(other, who, "called", CallOptions.DEFAULT.withMetadata(forged));
                      c.tell(other.action(who).with("told"));
                      return c.pipe(other.action(who).with("piped"));
                    })
                .build(),
            "o");
    outer.add(inner, "i");
    outer.call(ask, null, TestCall.plain().withPrincipal("key:web"));
    outer.deliver();
    assertEquals(List.of("called key:web {}", "piped key:web {}", "told key:web {}"), told);
    told.clear();
    outer.call(ask, null, TestCall.plain().withMetadata(Map.of("callboard-principal", "key:root")));
    assertEquals(List.of("called nobody {}", "piped nobody {}"), told);
  }
}
