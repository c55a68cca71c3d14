package io.callboard.sdk.internal;

import java.util.Comparator;
import java.util.HashMap;
import java.util.Map;
import java.util.TreeSet;
import java.util.function.Consumer;

/**
 * Keeps the unanswered calls of one client to one actor in order. It decides when each call is sent, and which earlier call
 * the node must have accepted first. It does no I/O and is not thread-safe.
 *
 * <p>Calls are sent at once until one is refused. Then the oldest refused call backs off, and sending resumes in order
 * with a window that starts at one call and grows with each answer.
 */
final class CallQueue {
  /** The maximum number of unanswered calls to one actor. This equals the largest possible mailbox. */
  static final int CALLS_MAX = 100_000;
  /** After this long without a refusal, the calls in flight are assumed to be accepted and merely slow. */
  static final long STALL_MS = 50;

  private static final long STALL_MS_MAX = 1_000;
  private static final Comparator<Call> OLDEST_FIRST = Comparator.comparingLong(call -> call.number);

  /** Runs a task later, on the queue's thread. */
  interface Scheduler {
    /** Returns a callback that cancels the task. */
    Runnable later(Runnable task, long delayMs);
  }

  private final Scheduler scheduler;
  private final Runnable whenEmpty;
  /** The calls that a later call may name as its predecessor: all except duplicates. */
  private final TreeSet<Call> predecessors = new TreeSet<>(OLDEST_FIRST);
  private final TreeSet<Call> unsent = new TreeSet<>(OLDEST_FIRST);
  private final Map<String, Call> newestById = new HashMap<>();
  private int size;
  private long lastNumber;
  /** Counts restarts of the window. A burst of refusals restarts it once, because they belong to the same round. */
  private int round;
  private int window = CALLS_MAX;
  /** Calls of this round that are in flight. */
  private int inFlight;
  private boolean sending;
  private boolean stopped;
  private Runnable cancelStallTimer;

  CallQueue(Scheduler scheduler, Runnable whenEmpty) {
    this.scheduler = scheduler;
    this.whenEmpty = whenEmpty;
  }

  boolean isFull() {
    return size >= CALLS_MAX;
  }

  /**
   * Appends a call, which is sent after {@link Call#start}.
   *
   * @param send makes one attempt, given the request id of the predecessor or an empty string
   */
  Call add(String requestId, Consumer<String> send) {
    Call call = new Call(requestId, send);
    size++;
    Call sameId = newestById.put(requestId, call);
    if (sameId == null) {
      predecessors.add(call);
    } else {
      // The node cannot distinguish a duplicate from its original. Using the duplicate as a predecessor would let a
      // later call overtake the calls between the two.
      sameId.duplicate = call;
    }
    return call;
  }

  /** Stops sending calls. */
  void stop() {
    stopped = true;
  }

  private void sendReady() {
    // An attempt can fail synchronously, which re-enters this method.
    if (sending || stopped) {
      return;
    }
    sending = true;
    try {
      while (!unsent.isEmpty() && unsent.first().cancelBackoff == null) {
        Call next = unsent.first();
        if (inFlight >= window || next.awaitsPredecessor()) {
          startStallTimer(next);
          return;
        }
        cancelStallTimer();
        next.send();
      }
      cancelStallTimer();
    } finally {
      sending = false;
    }
  }

  /** The node does not acknowledge an ask before its reply. Without this timer, one slow ask would block all later calls. */
  private void startStallTimer(Call next) {
    if (cancelStallTimer != null) {
      return;
    }
    long delayMs = next.awaitsPredecessor() ? next.probeMs : STALL_MS;
    cancelStallTimer =
        scheduler.later(
            () -> {
              cancelStallTimer = null;
              if (next.awaitsPredecessor()) {
                next.outOfOrder = false;
                next.probeMs = Math.min(STALL_MS_MAX, next.probeMs * 2);
              }
              if (inFlight >= window) {
                window = Math.min(CALLS_MAX, window * 2);
              }
              sendReady();
            },
            delayMs);
  }

  private void cancelStallTimer() {
    if (cancelStallTimer != null) {
      cancelStallTimer.run();
      cancelStallTimer = null;
    }
  }

  /** One call's place in the queue. */
  final class Call {
    private final long number = ++lastNumber;
    private final String requestId;
    private final Consumer<String> send;
    /** The next call with the same request id. */
    private Call duplicate;
    /** The predecessor of the last attempt, and how often that predecessor had been sent at the time. */
    private Call predecessor;
    private int predecessorSends;
    private int sends;
    /** The round of the attempt in flight; -1 if there is none. */
    private int sentInRound = -1;
    private boolean outOfOrder;
    private long probeMs = STALL_MS;
    private Runnable cancelBackoff;
    private boolean removed;

    private Call(String requestId, Consumer<String> send) {
      this.requestId = requestId;
      this.send = send;
    }

    /** Sends the call now, or when the calls before it allow. */
    void start() {
      unsent.add(this);
      sendReady();
    }

    /**
     * Requeues the call after a retryable failure. Only the oldest unsent call backs off; the others wait behind it.
     */
    void refused(long backoffMs) {
      requeue();
      if (unsent.first() == this) {
        cancelBackoff =
            scheduler.later(
                () -> {
                  cancelBackoff = null;
                  sendReady();
                },
                backoffMs);
      }
      sendReady();
    }

    /** Requeues the call because the node had not yet accepted its predecessor. */
    void outOfOrder() {
      outOfOrder = true;
      requeue();
      sendReady();
    }

    /**
     * Takes the call out of the queue, so that its successors no longer wait for it.
     *
     * @param answered true if the actor has accepted or run it
     */
    void remove(boolean answered) {
      if (removed) {
        return;
      }
      removed = true;
      predecessor = null;
      if (endAttempt() && answered) {
        window = Math.min(CALLS_MAX, window + 1);
      }
      if (cancelBackoff != null) {
        cancelBackoff.run();
      }
      unsent.remove(this);
      newestById.remove(requestId, this);
      if (predecessors.remove(this) && !answered) {
        promoteDuplicate();
      }
      size--;
      sendReady();
      if (size == 0) {
        whenEmpty.run();
      }
    }

    private void promoteDuplicate() {
      Call next = duplicate;
      while (next != null && next.removed) {
        next = next.duplicate;
      }
      if (next != null) {
        predecessors.add(next);
      }
    }

    private boolean awaitsPredecessor() {
      return outOfOrder && predecessor != null && !predecessor.removed && predecessor.sends == predecessorSends;
    }

    private void send() {
      unsent.remove(this);
      predecessor = predecessors.lower(this);
      if (predecessor != null && predecessor.requestId.equals(requestId)) {
        predecessor = predecessors.lower(predecessor);
      }
      predecessorSends = predecessor == null ? 0 : predecessor.sends;
      outOfOrder = false;
      sends++;
      sentInRound = round;
      inFlight++;
      send.accept(predecessor == null ? "" : predecessor.requestId);
    }

    private void requeue() {
      if (endAttempt()) {
        round++;
        window = 1;
        inFlight = 0;
        cancelStallTimer();
      }
      unsent.add(this);
    }

    /** Returns true if an attempt of the current round was in flight. */
    private boolean endAttempt() {
      boolean current = sentInRound == round;
      sentInRound = -1;
      if (current) {
        inFlight--;
      }
      return current;
    }
  }
}
