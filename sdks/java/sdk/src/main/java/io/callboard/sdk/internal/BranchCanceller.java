package io.callboard.sdk.internal;

import io.callboard.host.v1.WorkflowEmpty;
import io.callboard.host.v1.WorkflowRequest;
import io.callboard.host.v1.WorkflowResponse;
import io.callboard.sdk.internal.BranchScheduler.Branch;
import io.callboard.sdk.internal.BranchScheduler.Event;
import io.callboard.sdk.internal.BranchScheduler.Participant;
import io.callboard.sdk.internal.WorkflowRequests.Operation;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/**
 * Stops the operations of cancelled branches. The scheduler's lock guards it.
 *
 * <p>In release 0.2.0, a cancelled branch continued. The first cancellation therefore requests a patch, which only the
 * cancelled branches wait for. In an old journal, a branch stops only if the node stops its pending operation.
 */
final class BranchCanceller {
  private static final String PATCH = "$cancel-stops-branches";

  private final WorkflowRequests requests;
  private final Event decided = new Event();
  /** The branches that were cancelled before the patch's outcome. */
  private final List<Branch> undecided = new ArrayList<>();
  /** The outcomes that have arrived for those branches. */
  private final Map<Operation, WorkflowResponse> held = new LinkedHashMap<>();
  private boolean isOldJournal;

  BranchCanceller(WorkflowRequests requests) {
    this.requests = requests;
  }

  /**
   * Cancels a branch. Unless a replay repeats the cancellation at the same point, its operations wait for the node's
   * response, whose position the journal keeps.
   */
  void cancel(Branch branch, boolean isRepeatable) {
    if (decided.order == 0 && undecided.isEmpty()) {
      requests.send(WorkflowRequest.newBuilder().setName(PATCH).setPatch(WorkflowEmpty.newBuilder()),
          response -> requests.scheduler.enqueue(() -> decide(response.getPatched(), isRepeatable)));
    }
    branch.cancelled = true;
    cancelledOperations().forEach(this::abandon);
    if (decided.order == 0) {
      undecided.add(branch);
    } else {
      apply(List.of(branch), isRepeatable);
    }
    requests.scheduler.dispatch();
  }

  /** Returns whether a new operation must fail, which may require the patch's outcome. */
  boolean refuses(Participant caller, Operation operation) {
    if (operation.isCancelled()) {
      requests.scheduler.await(caller, List.of(decided));
      requests.checkRunning();
    }
    return operation.isCancelled();
  }

  /** Returns the outcome of a new operation that must fail. Warns if it may be a clean-up. */
  WorkflowResponse refuse(Operation operation) {
    WorkflowRequest.Builder request = operation.request;
    boolean hasEffect = request.hasStep() || request.hasCall() || request.hasTell() || request.hasChild();
    if (hasEffect && operation.branch.hasSeenCancellation) {
      requests.notices.refusedCleanUp(request.getName());
    }
    operation.branch.hasSeenCancellation = true;
    return operation.stopped();
  }

  /**
   * Waits while a cancelled branch has shielded operations. It does not wait for the branch's end, because nothing
   * interrupts a wait for another branch.
   */
  void awaitCleanUp(Participant caller, Branch branch) {
    BranchScheduler scheduler = requests.scheduler;
    while (branch.cancelled && !branch.ended && !scheduler.isClosed()) {
      if (decided.order == 0) {
        scheduler.await(caller, List.of(decided));
        continue;
      }
      scheduler.awaitOthers(caller);
      List<Event> ends = requests.pending().filter(it -> it.owner != null && it.owner.nearest(branch::equals) != null).map(it -> it.ended).toList();
      if (ends.isEmpty()) {
        return;
      }
      scheduler.await(caller, ends);
    }
  }

  /** Completes an operation with the node's outcome, as soon as it is known whether its branch continues. */
  void deliver(Operation operation, WorkflowResponse response) {
    if (operation.isCancelled() && decided.order == 0) {
      held.put(operation, response);
      return;
    }
    if (operation.abandoned && response.getError().getReason().equals(Operation.STOPPED)) {
      operation.branch.cancelled = true;
    }
    requests.complete(operation, response);
  }

  private void decide(boolean isPatched, boolean isRepeatable) {
    // Only an old journal gives a signal to a wait that the function itself has cancelled.
    boolean hasSignal = held.entrySet().stream().anyMatch(entry -> entry.getKey().receivesSignal(entry.getValue()));
    isOldJournal = !isPatched || isRepeatable && hasSignal;
    requests.scheduler.fire(decided);
    apply(undecided, isRepeatable);
    held.forEach(this::deliver);
    held.clear();
  }

  private void apply(List<Branch> cancelled, boolean isRepeatable) {
    if (isOldJournal) {
      cancelled.forEach(branch -> branch.cancelled = false);
    } else if (isRepeatable) {
      cancelledOperations().forEach(this::stop);
    }
  }

  private void stop(Operation operation) {
    if (operation.request.hasPermit() && requests.hasUpdates()) {
      // The permit may already be on its way.
      requests.send(WorkflowRequest.newBuilder().setName(operation.request.getName()).setRelease(WorkflowEmpty.newBuilder()), null);
    }
    requests.complete(operation, operation.stopped());
  }

  private void abandon(Operation operation) {
    if (!operation.abandoned && !operation.request.hasRaceBranch() && !operation.request.hasRestart()) {
      operation.abandoned = true;
      requests.send(WorkflowRequest.newBuilder().setName(operation.request.getName()).setAbandon(WorkflowEmpty.newBuilder()), null);
    }
  }

  private List<Operation> cancelledOperations() {
    return requests.pending().filter(Operation::isCancelled).toList();
  }
}
