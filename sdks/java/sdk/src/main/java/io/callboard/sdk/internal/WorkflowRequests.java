package io.callboard.sdk.internal;

import io.callboard.host.v1.StepAttempt;
import io.callboard.host.v1.Turn;
import io.callboard.host.v1.WorkflowIdleCheck;
import io.callboard.host.v1.WorkflowNotice;
import io.callboard.host.v1.WorkflowRequest;
import io.callboard.host.v1.WorkflowResponse;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.internal.BranchScheduler.Branch;
import io.callboard.sdk.internal.BranchScheduler.Event;
import io.callboard.sdk.internal.BranchScheduler.Participant;
import io.callboard.type.v1.CallError;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.Future;
import java.util.function.BiConsumer;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.stream.Stream;

/** Sends the requests of an execution, and passes their outcomes to its scheduler, whose lock guards the state. */
final class WorkflowRequests {
  /** How many operations of a cancelled branch fail. A later one never returns, which stops a loop that ignores errors. */
  private static final int REFUSALS_MAX = 1_000;

  /** A request whose outcome a thread waits for. */
  static final class Operation {
    static final String STOPPED = "OPERATION_STOPPED";

    final WorkflowRequest.Builder request;
    /** Starts an attempt. It is null unless the operation is a step. */
    private final BiConsumer<Operation, StepAttempt> starter;
    final Event ended = new Event();
    /** Null if no branch cancels the operation. */
    Branch branch;
    /** The branch that waits for the operation, or null for a native thread. */
    Branch owner;
    boolean abandoned;
    boolean lostNativeRace;
    private WorkflowResponse response;

    Operation(WorkflowRequest.Builder request, BiConsumer<Operation, StepAttempt> starter) {
      this.request = request;
      this.starter = starter;
    }

    /** Returns the name of the awaited signal, which is empty for other operations. */
    String signal() {
      return request.getSignal().getSignal();
    }

    boolean receivesSignal(WorkflowResponse outcome) {
      return request.hasSignal() && outcome.hasValue();
    }

    boolean isCancelled() {
      return branch != null && branch.isCancelled();
    }

    WorkflowResponse stopped() {
      CallError error = Wire.refusal(ErrorCode.ABORTED, STOPPED, "the operation was stopped, because its branch was cancelled");
      return WorkflowResponse.newBuilder().setError(error.toBuilder().putMetadata("operation", request.getName())).build();
    }
  }

  private record Expiry(Future<?> future, NativeWait call) {}

  final ReplayNotices notices = new ReplayNotices(this::notice);
  final BranchScheduler scheduler = new BranchScheduler(notices);
  final BranchCanceller canceller = new BranchCanceller(this);
  final RaceLosers losers = new RaceLosers();
  private final Turn turn;
  private final Consumer<WorkflowRequest> sender;
  private final Consumer<String> onMissed;
  /** Receives true at a return or a restart. */
  private final Consumer<Boolean> reportUnread;
  private final Map<Integer, Consumer<WorkflowResponse>> handlers = new HashMap<>();
  private final Set<Operation> awaited = new LinkedHashSet<>();
  /** The steps that have a nonce, and no response yet. */
  private final Set<Operation> unstarted = new LinkedHashSet<>();
  /** Reports unread exceptions once the function has ended. Stopped branches still clean up then. */
  private Runnable reportAfterEnd = () -> {};
  private int nextIndex;
  /** True if the host has reported that the function is idle, and has received no outcome since. */
  private boolean mayMiss;
  /** A native timeout that has overtaken an operation, or null. */
  private NativeWait expired;
  /** The last {@code get} of each thread that has timed out. It has decided nothing if the thread waits until the future is done. */
  private final Map<Participant, Expiry> polled = new HashMap<>();

  WorkflowRequests(Turn turn, Consumer<WorkflowRequest> sender, Consumer<String> onMissed, Consumer<Boolean> reportUnread) {
    this.turn = turn;
    this.sender = sender;
    this.onMissed = onMissed;
    this.reportUnread = reportUnread;
  }

  /** Returns whether all nodes of the cluster accept updates and notices. */
  boolean hasUpdates() {
    return turn.getExecution().getNumber() != 0;
  }

  /** Releases the current thread if the execution has ended. */
  void checkRunning() {
    if (scheduler.isClosed()) {
      // The body of a step would wait for itself.
      if (StepRunner.CURRENT.get() == null) {
        scheduler.locked(scheduler::awaitUnwinding);
      }
      throw new WorkflowExecution.Suspended();
    }
  }

  /** Runs an action of the function with the lock. The name is empty for the end of the function or a restart. */
  <T> T enter(String name, Function<Participant, T> action) {
    List<NativeValues.Finding> nativeValues = NativeValues.onStack();
    return scheduler.compute(() -> {
      Participant caller = scheduler.caller();
      if (!scheduler.isClosed()) {
        nativeValues.forEach(notices::nativeValue);
        checkWakeUp(caller, name);
      } else if (mayMiss && !caller.interrupted) {
        mayMiss = false;
        onMissed.accept(name);
      }
      checkRunning();
      return action.apply(caller);
    });
  }

  private void checkWakeUp(Participant caller, String name) {
    if (!scheduler.monitor.hasWoken(caller)) {
      losers.onNativeWakeUp();
    }
    NativeWait ended = scheduler.monitor.onRequest(caller);
    if (ended != null && caller.branch != null) {
      notices.foreignWait(ended, false);
      // Without a combined branch, the future stands for I/O that has only delayed the caller.
      if (ended.timed() && ended.isOnFuture() && hasCombinedBranch(caller.branch)) {
        onForeignTimeout(ended);
      }
    }
    Expiry expiry = polled.remove(caller);
    if (expiry != null && !expiry.future().isDone()) {
      onForeignTimeout(expiry.call());
    }
    if (expired != null && !name.isEmpty()) {
      notices.foreignWait(expired, true);
      scheduler.await(caller, List.of());
    }
  }

  private boolean hasCombinedBranch(Branch parent) {
    return pending().anyMatch(operation -> operation.owner != null && operation.owner.nearest(it -> it.parent == parent && it.hasDependents()) != null);
  }

  /** Records that the caller's timed wait for a branch has expired. Needs the lock. */
  void onExpiredWait(Future<?> future) {
    NativeWait call = NativeWait.of(Thread.currentThread());
    notices.foreignWait(call, false);
    polled.put(scheduler.caller(), new Expiry(future, call));
  }

  /** Returns the operations that the function waits for. Needs the lock. */
  Stream<Operation> pending() {
    return awaited.stream();
  }

  /** Returns the single attempts that an ended execution has requested, but will never start. */
  List<Operation> unstarted() {
    return scheduler.compute(() -> List.copyOf(unstarted));
  }

  /** Makes the next operation block the run, if a replay could see an outcome instead of the timeout. Needs the lock. */
  void onForeignTimeout(NativeWait wait) {
    if (!awaited.isEmpty() && hasUpdates()) {
      expired = wait;
    }
  }

  /** Sends an operation, and waits for its outcome. */
  WorkflowResponse exchange(Operation operation) {
    WorkflowRequest.Builder request = operation.request;
    return enter(request.getName(), caller -> {
      // Other branches share the outcome of a patch, so a cancellation must not decide it.
      operation.branch = request.getShielded() || request.hasPatch() ? null : caller.branch;
      operation.owner = caller.branch;
      if (!canceller.refuses(caller, operation)) {
        prepare(operation);
        awaited.add(operation);
        send(request, response -> onResponse(operation, response));
      } else if (++caller.branch.refusals <= REFUSALS_MAX) {
        return canceller.refuse(operation);
      }
      scheduler.await(caller, List.of(operation.ended));
      checkRunning();
      if (operation.isCancelled() && operation.response.hasError()) {
        operation.branch.hasSeenCancellation = true;
      }
      return operation.response;
    });
  }

  private void prepare(Operation operation) {
    WorkflowRequest.Builder request = operation.request;
    if (request.getStep().getRetry().getAttemptsMax() == 1 && hasUpdates()) {
      request.getStepBuilder().setNonce(UUID.randomUUID().toString());
      unstarted.add(operation);
    }
    if (request.hasSignal()) {
      request.getSignalBuilder().setMayFollowLoser(losers.mayPrecede(operation, pending()));
    }
    if (request.hasSignal() || request.hasFinish() || request.hasRestart()) {
      losers.findUnread(operation.signal()).ifPresent(wait -> notices.unreadSignal(wait.request.getName()));
    }
    if (request.hasFinish() || request.hasRestart()) {
      boolean isNormalEnd = !request.getFinish().hasFailure() && !request.getFinish().hasException();
      reportAfterEnd = () -> reportUnread.accept(isNormalEnd);
      reportAfterEnd.run();
    }
    checkHandle(operation);
  }

  /**
   * Warns about an operation of a race's loser that the node does not stop, because it is outside the branch's scope. The
   * host cannot stop it either, because stored runs have its outcome. Needs the lock.
   */
  void checkHandle(Operation operation) {
    String name = operation.request.getName();
    if (operation.branch != null && !operation.request.hasRaceBranch() && !operation.isCancelled()) {
      Optional.ofNullable(operation.branch.nearest(branch -> branch.lostScope != null && !name.startsWith(branch.lostScope + "/")))
          .ifPresent(loser -> notices.outerHandle(name, loser.lostScope));
    }
  }

  /** Sends a request, unless the execution has ended. The handler may be null, and runs on the event loop with the lock. */
  void send(WorkflowRequest.Builder request, Consumer<WorkflowResponse> handler) {
    scheduler.locked(() -> {
      if (!scheduler.isClosed()) {
        if (handler != null) {
          handlers.put(nextIndex, handler);
        }
        sender.accept(request.setTurnId(turn.getTurnId()).setIndex(nextIndex++).build());
      }
    });
  }

  void receive(WorkflowResponse response) {
    scheduler.locked(() -> {
      Consumer<WorkflowResponse> handler = handlers.remove(response.getIndex());
      if (handler != null && !scheduler.isClosed()) {
        handler.accept(response);
      }
    });
  }

  /** An attempt wakes no branch, because a replay has no attempts. Needs the lock. */
  void onResponse(Operation operation, WorkflowResponse response) {
    mayMiss = false;
    unstarted.remove(operation);
    if (response.hasAttempt()) {
      operation.starter.accept(operation, response.getAttempt());
      return;
    }
    scheduler.enqueue(() -> {
      if (scheduler.monitor.hasBranchOutside()) {
        losers.onNativeWait(pending());
      }
      canceller.deliver(operation, response);
    });
  }

  /** Answers an idle check once all threads wait. */
  void answer(WorkflowIdleCheck check) {
    scheduler.locked(() -> scheduler.enqueue(() -> {
      WorkflowRequest.Builder answer = WorkflowRequest.newBuilder().setIdle(check.getNumber());
      reportAfterEnd.run();
      if (!check.getQuick()) {
        mayMiss = hasUpdates();
        reportUnread.accept(false);
        scheduler.monitor.noticeHeldUp(null);
        notices.pendingTimeout().or(() -> Optional.ofNullable(scheduler.monitor.foreignWait(!awaited.isEmpty()))).ifPresent(answer::setForeignWait);
      }
      send(answer, null);
    }));
  }

  /** Hands an outcome to the thread that waits for it. Needs the lock. */
  void complete(Operation operation, WorkflowResponse response) {
    if (operation.isCancelled() && operation.receivesSignal(response)) {
      // The future is already cancelled, so the signal could not reach the rest of the function.
      notices.foreignWait("the cancellation of \"" + operation.request.getName() + "\", which had received its signal,", true);
    } else if (operation.receivesSignal(response)) {
      losers.onReceived(operation);
    }
    if (awaited.remove(operation)) {
      operation.response = response;
      scheduler.fire(operation.ended);
    }
  }

  private void notice(WorkflowNotice notice) {
    if (hasUpdates()) {
      send(WorkflowRequest.newBuilder().setNotice(notice), null);
    }
  }
}
