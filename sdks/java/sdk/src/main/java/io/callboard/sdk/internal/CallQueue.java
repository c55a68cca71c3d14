package io.callboard.sdk.internal;

import java.util.Comparator;
import java.util.HashMap;
import java.util.Map;
import java.util.TreeSet;
import java.util.function.Consumer;

/**
 * Keeps one client's unanswered calls to one actor in order. The queue decides when each call is
 * sent. It also picks each call's predecessor: the earlier call that the node must accept first.
 * The queue does no I/O and is not thread-safe.
 *
 * <p>Calls are sent immediately until the node refuses one. The queue then waits for a backoff
 * delay, and resends the calls in order. As in TCP slow start, a window limits the number of calls
 * in flight. The window restarts at one call and grows with each answer.
 */
final class CallQueue {
  /** The maximum number of unanswered calls to one actor. This equals the largest possible mailbox. */
  static final int CALLS_MAX = 100_000;
  /**
   * How long a full window may block sending. If no call is refused in this time, the queue assumes
   * that the calls in flight are merely slow, and doubles the window.
   */
  static final long STALL_MS = 50;

  private static final long STALL_MS_MAX = 1_000;
  private static final Comparator<Call> OLDEST_FIRST = Comparator.comparingLong(call -> call.number);

  /** Runs a task later, on the queue's thread. */
  interface Scheduler {
    /** Returns a callback that cancels the task. */
    Runnable later(Runnable task, long delayMs);
  }

  /** Holds back an actor's calls while its calls in flight are on a stream that takes no new calls. */
  interface Gate {
    Gate OPEN = resume -> false;

    /** Returns true if calls must wait. In that case, it runs {@code resume} later. */
    boolean holds(Runnable resume);
  }

  private final Scheduler scheduler;
  private final Gate gate;
  /** One instance, so that the gate stores it only once. */
  private final Runnable resume = this::sendReady;
  private final Runnable whenEmpty;
  /**
   * The calls that can be the predecessor of a later call. Excludes duplicates, which have the same
   * request id as an earlier call in the queue.
   */
  private final TreeSet<Call> predecessors = new TreeSet<>(OLDEST_FIRST);
  private final TreeSet<Call> unsent = new TreeSet<>(OLDEST_FIRST);
  private final Map<String, Call> newestById = new HashMap<>();
  private int size;
  private long lastNumber;
  /**
   * The current round. A new round starts whenever a refusal resets the window. Refusals of calls
   * from earlier rounds do not reset the window again, so a burst of refusals counts only once.
   */
  private int round;
  private int window = CALLS_MAX;
  /** The number of calls in flight that were sent since the window was last reset. */
  private int inFlight;
  private boolean sending;
  private boolean stopped;
  private Runnable cancelStallTimer;

  CallQueue(Scheduler scheduler, Gate gate, Runnable whenEmpty) {
    this.scheduler = scheduler;
    this.gate = gate;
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
      // Do not use a duplicate as a predecessor. The node identifies a predecessor by request id,
      // so it would wait only for the original. A later call could then overtake the calls between
      // the original and the duplicate.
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
      while (!unsent.isEmpty() && unsent.first().cancelBackoff == null && !gate.holds(resume)) {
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

  /**
   * Starts a timer that resumes sending if no answer arrives. The node acknowledges a synchronous
   * call only by replying, so one slow call would otherwise block all later calls.
   */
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
    /**
     * The predecessor that this call named in its last attempt. {@code predecessorSends} is the
     * number of times that the predecessor had been sent by then.
     */
    private Call predecessor;
    private int predecessorSends;
    private int sends;
    /** The value of {@code round} when this call was sent, or -1 if the call is not in flight. */
    private int sentInRound = -1;
    private boolean outOfOrder;
    private long probeMs = STALL_MS;
    private Runnable cancelBackoff;
    private boolean removed;

    private Call(String requestId, Consumer<String> send) {
      this.requestId = requestId;
      this.send = send;
    }

    /** Sends the call as soon as no earlier call in the queue blocks it. */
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
     * @param answered true if the actor has accepted or run the call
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

    /**
     * Returns a refused call to the unsent calls. The node will probably refuse the calls in flight
     * behind it too, so the first refusal of a round restarts the window at one call.
     */
    private void requeue() {
      if (endAttempt()) { // False if an earlier refusal has already reset the window.
        round++;
        window = 1;
        inFlight = 0;
        cancelStallTimer();
      }
      unsent.add(this);
    }

    /**
     * Marks the call as no longer in flight. Returns true if it was in flight and was sent after
     * the window was last reset.
     */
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
