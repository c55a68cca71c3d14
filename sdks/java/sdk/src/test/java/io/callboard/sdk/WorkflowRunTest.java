package io.callboard.sdk;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.Int64Value;
import com.google.protobuf.StringValue;
import io.callboard.expenses.v1.Approval;
import io.callboard.expenses.v1.Claim;
import io.callboard.expenses.v1.ExpenseDef;
import io.callboard.expenses.v1.Payout;
import io.callboard.sdk.support.RealNode;
import io.callboard.sdk.testkit.TestNode;
import java.time.Duration;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** What is particular to workflows in Java. tests/workflows covers the operations. */
@Timeout(RealNode.TIMEOUT_S)
class WorkflowRunTest {
  private static final WorkflowType<Integer, Integer> TYPE = WorkflowType.of("Job", Integer.class, Integer.class);
  private static final Signal<Integer> GO = Signal.of("go", Integer.class);

  private static TestNode start(WorkflowDefinition.Body<Integer, Integer> function) {
    return TestNode.start(Host.builder().workflow(TYPE.define(function)));
  }

  @Test
  void aGeneratedWorkflowCompletesAfterItsSignal() {
    var expense = ExpenseDef.TYPE.define((wf, claim) ->
        Payout.newBuilder().setCents(claim.getCents()).setApprover(wf.signal(ExpenseDef.APPROVE).getApprover()).build());
    try (TestNode node = TestNode.start(Host.builder().workflow(expense))) {
      WorkflowRun<Claim, Payout> run = node.client().workflow(ExpenseDef.TYPE, "a");
      run.start(Claim.newBuilder().setCents(5).build());
      run.signal(ExpenseDef.APPROVE, Approval.newBuilder().setApprover("ada").build());
      assertEquals(Payout.newBuilder().setCents(5).setApprover("ada").build(), run.result());
    }
  }

  @Test
  void branchesRunInParallelAndAWrappedErrorFailsTheRun() {
    CountDownLatch running = new CountDownLatch(20);
    try (TestNode node = start((wf, count) -> {
      var branches = IntStream.range(0, count).mapToObj(i -> wf.async(() -> wf.step("part-" + i, Integer.class, step -> {
        running.countDown();
        running.await();
        return i;
      }))).toList();
      int sum = branches.stream().mapToInt(CompletableFuture::join).sum();
      return CompletableFuture.supplyAsync(() -> wf.step("check", Integer.class, step -> {
        throw new ActorError(ErrorCode.ABORTED, "SUM_" + sum, "rejected");
      })).get();
    })) {
      assertEquals("SUM_190", assertThrows(ActorError.class, () -> node.client().workflow(TYPE, "a").run(20)).reason());
    }
  }

  @Test
  void aSuspensionPassesCatchBlocksAndReleasesAllThreads() throws Exception {
    CountDownLatch released = new CountDownLatch(2);
    Set<Exception> caught = ConcurrentHashMap.newKeySet();
    try (TestNode node = start((wf, input) -> {
      CompletableFuture<Integer> handover = new CompletableFuture<>();
      wf.async(() -> {
        try {
          return handover.complete(wf.signal(GO));
        } catch (Exception e) {
          return caught.add(e);
        } finally {
          released.countDown();
        }
      });
      try {
        return input + handover.get();
      } finally {
        released.countDown();
      }
    })) {
      WorkflowRun<Integer, Integer> run = node.client().workflow(TYPE, "a");
      CompletableFuture<Integer> result = CompletableFuture.supplyAsync(() -> run.run(1));
      released.await();
      var impatient = run.with(CallOptions.DEFAULT.withTimeout(Duration.ofMillis(50)));
      assertEquals("DEADLINE_EXCEEDED", assertThrows(CallException.class, impatient::result).reason());
      run.signal(GO, 2);
      assertEquals(3, result.get());
      assertEquals(Set.of(), caught);
    }
  }

  @Test
  void aSuspensionEndsALoopThatRetriesABranch() throws Exception {
    CompletableFuture<Integer> retries = new CompletableFuture<>();
    try (TestNode node = start((wf, retriesMax) -> {
      int count = 0;
      try {
        while (count < retriesMax) {
          Workflow<Integer> scope = wf.scope("try-" + count);
          try {
            return wf.async(() -> scope.signal(GO)).join();
          } catch (Exception e) {
            count++;
          }
        }
        return 0;
      } finally {
        retries.complete(count);
      }
    })) {
      node.client().workflow(TYPE, "a").start(100);
      assertEquals(1, retries.get());
    }
  }

  /** Jackson can write this class, but has no constructor with which to read it. */
  static final class Receipt {
    public final int total;

    Receipt(int net, int tax) {
      total = net + tax;
    }
  }

  @Test
  void aStepResultThatCannotBeReadIsNotStored() {
    try (TestNode node = start((wf, net) -> wf.step("pay", Receipt.class, step -> new Receipt(net, 1)).total)) {
      assertEquals("RUN_BLOCKED", assertThrows(CallException.class, () -> node.client().workflow(TYPE, "a").run(5)).reason());
    }
  }

  @Test
  void aCancellationReachesTheTokenOfAStep() throws Exception {
    CountDownLatch running = new CountDownLatch(1);
    CompletableFuture<Integer> stopped = new CompletableFuture<>();
    try (TestNode node = start((wf, input) -> wf.step("wait", Integer.class, step -> {
      step.cancellation().onCancel(() -> stopped.complete(step.attempt()));
      running.countDown();
      return stopped.join();
    }))) {
      WorkflowRun<Integer, Integer> run = node.client().workflow(TYPE, "a");
      assertTrue(run.start(1).created());
      running.await();
      run.cancel("no longer needed");
      assertEquals(1, stopped.get());
      assertEquals("RUN_CANCELLED", assertThrows(CallException.class, run::result).reason());
    }
  }

  @Test
  void anActorStartsAndSignalsARunWithProtobufValues() {
    Signal<Int64Value> number = Signal.of("number", Int64Value.class);
    var type = WorkflowType.of("Label", StringValue.class, StringValue.class).withSignals(number);
    var label = type.define((wf, text) -> StringValue.of(text.getValue() + wf.signal(number).getValue()));
    Action<Void, Void> open = Action.json("open", Void.class, Void.class);
    JsonActor<Void> desk = JsonActor.define("Desk", Void.class).action(open, (context, none) -> {
      context.tell(type.startCall("a", StringValue.of("#")));
      context.tell(type.signalCall("a", number, Int64Value.of(Long.MAX_VALUE)));
      return context.reply(null);
    }).build();
    try (TestNode node = TestNode.start(Host.builder().actor(desk).workflow(label))) {
      node.client().call(ActorId.of("Desk", "d"), open, null);
      node.settle();
      assertEquals("#" + Long.MAX_VALUE, node.client().workflow(type, "a").result().getValue());
    }
  }
}
