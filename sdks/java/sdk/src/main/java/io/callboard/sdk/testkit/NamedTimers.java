package io.callboard.sdk.testkit;

import io.callboard.host.v1.TimerChange;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.internal.TimerRules;
import io.callboard.sdk.internal.TurnOutcome;
import io.callboard.sdk.internal.Wire;
import java.util.Comparator;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;

/**
 * The named timers of one actor. As on a node, each name maps to a delayed call. Replacing or
 * cancelling a timer changes that mapping, and the old call is then skipped.
 */
final class NamedTimers {
  private static final int TIMERS_MAX = 1_024;

  private final Map<String, Effect> byName = new LinkedHashMap<>();

  /** Returns the outcome, or a failure if the turn would leave the actor with too many timers. */
  TurnOutcome withinLimit(TurnOutcome outcome) {
    if (!(outcome instanceof TurnOutcome.Replied replied) || replied.workflow() == null) {
      return outcome;
    }
    Set<String> names = new HashSet<>(byName.keySet());
    for (TimerChange change : replied.workflow().getTimersList()) {
      if (change.hasCall()) {
        names.add(change.getName());
      } else {
        names.remove(change.getName());
      }
    }
    if (names.size() <= TIMERS_MAX) {
      return outcome;
    }
    String message =
        "the actor would have more than " + TIMERS_MAX + " timers; the turn was discarded. Cancel some, or keep the due"
            + " times in the state and set one timer for the earliest";
    var error = Wire.refusal(ErrorCode.RESOURCE_EXHAUSTED, "QUOTA_EXCEEDED", message).toBuilder();
    return new TurnOutcome.Failed(error.putMetadata("limit", String.valueOf(TIMERS_MAX)).build(), null);
  }

  void set(Effect call) {
    byName.put(name(call), call);
  }

  void cancel(String name) {
    byName.remove(name);
  }

  void cancelAll() {
    byName.clear();
  }

  /** Returns true if the timer of this call was neither replaced nor cancelled. */
  boolean isCurrent(Effect call) {
    return byName.get(name(call)) == call;
  }

  /** Removes a timer whose call has completed, unless that call set the timer again. */
  void ended(Effect call) {
    byName.remove(name(call), call);
  }

  List<PendingTimer> pending() {
    return byName.values().stream()
        .map(call -> new PendingTimer(name(call), call.action(), call.argument(), call.due()))
        .sorted(Comparator.comparing(PendingTimer::at))
        .toList();
  }

  private static String name(Effect call) {
    return call.metadata().get(TimerRules.TIMER_ENTRY);
  }
}
