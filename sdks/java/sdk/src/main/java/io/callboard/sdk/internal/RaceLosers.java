package io.callboard.sdk.internal;

import io.callboard.sdk.internal.BranchScheduler.Branch;
import io.callboard.sdk.internal.WorkflowRequests.Operation;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Stream;

/**
 * Finds the waits for signals that have lost {@code wf.first} or {@code anyOf}. It cannot pause them, because the code
 * after such a wait may act on the signal. The scheduler's lock guards it.
 */
final class RaceLosers {
  /** The last signal of each branch whose result is unread. */
  private final Map<Branch, Operation> received = new LinkedHashMap<>();
  /** The waits that have lost a native race if the function continues without them. */
  private List<Operation> outlasting = List.of();

  /** Called before an outcome is handed over while a branch is blocked outside the SDK. */
  void onNativeWait(Stream<Operation> pending) {
    outlasting = pending.filter(wait -> wait.request.hasSignal() && (wait.owner == null || wait.owner.nearest(Branch::hasDependents) != null)).toList();
  }

  /** Called for a request of a thread that the scheduler has not woken. */
  void onNativeWakeUp() {
    outlasting.forEach(wait -> wait.lostNativeRace = true);
    outlasting = List.of();
  }

  void onReceived(Operation wait) {
    received.put(wait.owner, wait);
  }

  /** Records that the parent of a branch waits for its result, or has got it. */
  void onRead(Branch branch) {
    branch.lost = false;
    if (branch.ended && received.containsKey(branch)) {
      received.put(branch.parent, received.remove(branch));
    }
  }

  /** Returns whether a pending operation may be a loser that waits for the same signal as {@code next}. */
  boolean mayPrecede(Operation next, Stream<Operation> pending) {
    return loserOf(next.owner) == null
        && pending.filter(wait -> wait.signal().equals(next.signal()) && !wait.abandoned).anyMatch(wait -> wait.lostNativeRace || loserOf(wait.owner) != null);
  }

  /** Returns the wait of a loser that has ended with this signal, or with any signal if the name is empty. */
  Optional<Operation> findUnread(String signal) {
    return received.keySet().stream()
        .filter(branch -> loserOf(branch) != null && loserOf(branch).ended)
        .map(received::get)
        .filter(wait -> signal.isEmpty() || wait.signal().equals(signal))
        .findFirst();
  }

  private static Branch loserOf(Branch branch) {
    return branch == null ? null : branch.nearest(ancestor -> ancestor.lost);
  }
}
