package io.callboard.sdk.testkit;

import io.callboard.sdk.ActorId;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.PriorityQueue;

/**
 * Determines the order in which the test kit delivers one-way calls. As on a node, each pair of
 * sending actor and target actor has its own queue of due tells and timers. While the first call in
 * a queue waits for a retry, the calls behind it wait too.
 */
final class DeliveryQueues {
  /** Identifies a queue. */
  record Key(ActorId source, ActorId target) {}

  /**
   * The next attempt of a one-way call.
   *
   * @param queue the call's queue; null for a channel message, which blocks nothing
   * @param timers the actor's timers if this is the call of a named timer; null otherwise
   * @param failures how often the delivery has failed
   * @param attempt the attempt number that the action sees
   */
  record Delivery(Effect effect, Key queue, NamedTimers timers, int failures, int attempt) {
    Delivery(Effect effect, Key queue, NamedTimers timers) {
      this(effect, queue, timers, 0, 1);
    }

    boolean isCancelled() {
      return timers != null && !timers.isCurrent(effect);
    }
  }

  private record Scheduled(Delivery delivery, Instant due, long number) {}

  private record Blocked(Delivery head, List<Scheduled> waiting) {}

  private final PriorityQueue<Scheduled> scheduled =
      new PriorityQueue<>(Comparator.comparing(Scheduled::due).thenComparingLong(Scheduled::number));
  private final Map<Key, Blocked> blocked = new HashMap<>();
  private long lastNumber;

  /** Returns the earliest time at which {@link #poll} may return a call, or null if no call is scheduled. */
  Instant nextDue() {
    return scheduled.isEmpty() ? null : scheduled.peek().due();
  }

  /** Schedules a new call. A time in the past counts as now, so that the call cannot overtake earlier ones. */
  void add(Delivery delivery, Instant now) {
    Instant due = delivery.effect().due();
    scheduled.add(new Scheduled(delivery, due.isBefore(now) ? now : due, ++lastNumber));
  }

  /** Schedules a retry. The call's queue is blocked until the retry is due. */
  void retry(Delivery delivery, Instant due) {
    scheduled.add(new Scheduled(delivery, due, ++lastNumber));
    if (delivery.queue() != null && !delivery.isCancelled()) {
      blocked.put(delivery.queue(), new Blocked(delivery, new ArrayList<>()));
    }
  }

  /** Removes and returns the first call that is due and not blocked; null if there is none. */
  Delivery poll(Instant now) {
    while (!scheduled.isEmpty() && !scheduled.peek().due().isAfter(now)) {
      Scheduled next = scheduled.poll();
      Blocked queue = blocked.get(next.delivery().queue());
      if (queue == null) {
        return next.delivery();
      }
      if (queue.head() == next.delivery()) {
        unblock(next.delivery().queue());
        return next.delivery();
      }
      queue.waiting().add(next);
    }
    return null;
  }

  /** Unblocks a queue if it is waiting to retry a timer that has been replaced or cancelled. */
  void unblockIfCancelled(Key key) {
    Blocked queue = blocked.get(key);
    if (queue != null && queue.head().isCancelled()) {
      unblock(key);
    }
  }

  private void unblock(Key key) {
    scheduled.addAll(blocked.remove(key).waiting());
  }
}
