package io.callboard.sdk.internal;

import io.callboard.host.v1.StepAttempt;
import io.callboard.host.v1.Turn;
import io.callboard.host.v1.WorkflowEmpty;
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
import java.util.function.BiConsumer;
import java.util.function.Consumer;
import java.util.function.Function;

/** Sends the requests of an execution, and passes their outcomes to its scheduler, whose lock guards the state. */
final class WorkflowRequests {
  /** How many operations of a cancelled branch fail. A later one never returns, which stops a loop that ignores errors. */
  private static final int REFUSALS_MAX = 1_000;

  /** A request whose outcome a thread waits for. */
  static final class Operation {
    final WorkflowRequest.Builder request;
    /** Starts an attempt. It is null unless the operation is a step. */
    private final BiConsumer<Operation, StepAttempt> starter;
    private final Event ended = new Event();
    /** Null if no branch cancels the operation. */
    private Branch branch;
    private WorkflowResponse response;
    private boolean abandoned;

    Operation(WorkflowRequest.Builder request, BiConsumer<Operation, StepAttempt> starter) {
      this.request = request;
      this.starter = starter;
    }

    private boolean isCancelled() {
      return branch != null && branch.isCancelled();
    }

    private WorkflowResponse stopped() {
      CallError error = Wire.refusal(ErrorCode.ABORTED, "OPERATION_STOPPED", "the operation was stopped, because its branch was cancelled");
      return WorkflowResponse.newBuilder().setError(error.toBuilder().putMetadata("operation", request.getName())).build();
    }
  }

  final ReplayNotices notices = new ReplayNotices(this::notice);
  final BranchScheduler scheduler = new BranchScheduler(notices);
  private final Turn turn;
  private final Consumer<WorkflowRequest> sender;
  private final Consumer<String> onMissed;
  private final Map<Integer, Consumer<WorkflowResponse>> handlers = new HashMap<>();
  private final Set<Operation> awaited = new LinkedHashSet<>();
  private int nextIndex;
  /** True if the host has reported that the function is idle, and has received no outcome since. */
  private boolean mayMiss;
  /** A native timeout that has overtaken an operation, or null. */
  private NativeWait expired;

  WorkflowRequests(Turn turn, Consumer<WorkflowRequest> sender, Consumer<String> onMissed) {
    this.turn = turn;
    this.sender = sender;
    this.onMissed = onMissed;
  }

  /** Returns whether all nodes of the cluster accept updates and notices. */
  boolean hasUpdates() {
    return turn.getExecution().getNumber() != 0;
  }

  /** Releases the current thread if the execution has ended. */
  void checkRunning() {
    if (scheduler.isClosed()) {
      throw new WorkflowExecution.Suspended();
    }
  }

  /** Runs an action of the function with the lock. The name is empty for the end of the function or a restart. */
  <T> T enter(String name, Function<Participant, T> action) {
    return scheduler.compute(() -> {
      Participant caller = scheduler.caller();
      if (!scheduler.isClosed()) {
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
    NativeWait ended = scheduler.monitor.onRequest(caller);
    if (ended != null && ended.timed() && ended.isOnFuture()) {
      onForeignTimeout(ended);
    } else if (ended != null && caller.branch != null) {
      notices.foreignWait(ended, false);
    }
    if (expired != null && !name.isEmpty()) {
      notices.foreignWait(expired, true);
      scheduler.await(caller, List.of());
    }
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
      if (!operation.isCancelled()) {
        awaited.add(operation);
        send(request, response -> onResponse(operation, response));
      } else if (++caller.branch.refusals <= REFUSALS_MAX) {
        return operation.stopped();
      }
      scheduler.await(caller, List.of(operation.ended));
      checkRunning();
      return operation.response;
    });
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
    scheduler.locked(() -> Optional.ofNullable(handlers.remove(response.getIndex())).ifPresent(handler -> handler.accept(response)));
  }

  /** An attempt wakes no branch, because a replay has no attempts. Needs the lock. */
  void onResponse(Operation operation, WorkflowResponse response) {
    mayMiss = false;
    if (response.hasAttempt()) {
      operation.starter.accept(operation, response.getAttempt());
    } else {
      scheduler.enqueue(() -> complete(operation, response));
    }
  }

  /**
   * Stops the operations of cancelled branches. Unless a replay repeats the cancellation at the same point, they wait for
   * the node's response, whose position the journal keeps. Needs the lock.
   */
  void abandonCancelled(boolean isRepeatable) {
    for (Operation operation : awaited.stream().filter(Operation::isCancelled).toList()) {
      if (!operation.abandoned && !operation.request.hasRaceBranch() && !operation.request.hasRestart()) {
        operation.abandoned = true;
        send(WorkflowRequest.newBuilder().setName(operation.request.getName()).setAbandon(WorkflowEmpty.newBuilder()), null);
      }
      if (isRepeatable) {
        complete(operation, operation.stopped());
      }
    }
    scheduler.dispatch();
  }

  /** Answers an idle check once all threads wait. */
  void answer(WorkflowIdleCheck check) {
    scheduler.locked(() -> scheduler.enqueue(() -> {
      WorkflowRequest.Builder answer = WorkflowRequest.newBuilder().setIdle(check.getNumber());
      if (!check.getQuick()) {
        mayMiss = hasUpdates();
        notices.pendingTimeout().or(() -> Optional.ofNullable(scheduler.monitor.foreignWait(!awaited.isEmpty()))).ifPresent(answer::setForeignWait);
      }
      send(answer, null);
    }));
  }

  private void complete(Operation operation, WorkflowResponse response) {
    if (operation.isCancelled() && operation.request.hasSignal() && response.hasValue()) {
      // The future is already cancelled, so the signal could not reach the rest of the function.
      notices.foreignWait("the cancellation of \"" + operation.request.getName() + "\", which had received its signal,", true);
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
