package io.callboard.sdk.internal;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Predicate;
import java.util.function.Supplier;

/**
 * Wakes the threads of an execution one at a time, in an order that a replay repeats. A scheduled thread is one that the
 * SDK has started, and a native one is the application's own. All methods need the lock, unless they say otherwise.
 */
final class BranchScheduler {
  /** A scheduled part of the function. */
  static final class Branch {
    final Branch parent;
    /** Null for the function itself. */
    BranchFuture<?> future;
    /** True if another branch has ended first, and the function has not read this one since. */
    boolean lost;
    /** The scope of the branch if it has lost {@code wf.race}, or null. */
    String lostScope;
    boolean ended;
    boolean cancelled;
    /** The number of operations that it has tried after its cancellation. */
    int refusals;
    /** True once that cancellation has made one of its operations fail. */
    boolean hasSeenCancellation;

    Branch(Branch parent) {
      this.parent = parent;
    }

    boolean isCancelled() {
      return nearest(branch -> branch.cancelled) != null;
    }

    /** Returns whether the application has combined the future with others. The SDK's own listener is one dependent. */
    boolean hasDependents() {
      return future != null && future.getNumberOfDependents() > 1;
    }

    /** Returns this branch or its nearest ancestor that matches, or null. */
    Branch nearest(Predicate<Branch> condition) {
      Branch branch = this;
      while (branch != null && !condition.test(branch)) {
        branch = branch.parent;
      }
      return branch;
    }
  }

  /** Something that happens once, and that threads wait for. */
  static final class Event {
    /** The position among the execution's events, or 0 if the event has not happened. */
    long order;
    private final List<Participant> waiters = new ArrayList<>(1);
  }

  /** A thread that takes part in the execution. */
  final class Participant {
    /** Null for a native thread. */
    final Branch branch;
    /** Null until the thread has started. */
    ThreadProbe probe;
    /** True from a wake-up until the thread has the lock. */
    boolean resuming;
    /** True once the thread has learnt that the execution has ended. */
    boolean interrupted;
    private final Condition wake = lock.newCondition();
    private List<Event> awaited = List.of();

    private Participant(Branch branch) {
      this.branch = branch;
    }
  }

  final ReentrantLock lock = new ReentrantLock();
  final BranchMonitor monitor;
  final QuietWatches watches = new QuietWatches();
  private final Condition unwound = lock.newCondition();
  private final Map<Thread, Participant> participants = new HashMap<>();
  /** The threads to wake, which precede the outcomes. */
  private final Deque<Participant> ready = new ArrayDeque<>();
  private final Deque<Runnable> outcomes = new ArrayDeque<>();
  /** The running attempts whose result the run may still store. */
  private final Set<Object> neededBodies = new HashSet<>();
  private long events;
  private volatile boolean closed;
  /** True once the threads of a closed execution may continue. */
  private boolean unwinding;

  BranchScheduler(ReplayNotices notices) {
    monitor = new BranchMonitor(this, notices);
  }

  /** Takes the lock for an action. */
  void locked(Runnable action) {
    compute(() -> {
      action.run();
      return null;
    });
  }

  /** Takes the lock for a computation. */
  <T> T compute(Supplier<T> action) {
    lock.lock();
    try {
      return action.get();
    } finally {
      lock.unlock();
    }
  }

  /** Needs no lock. */
  boolean isClosed() {
    return closed;
  }

  boolean hasBacklog() {
    return !ready.isEmpty() || !outcomes.isEmpty();
  }

  /** Returns a number that stays the same while all branches wait, or -1 while one runs. */
  long quietPeriod() {
    return participants.values().stream().noneMatch(it -> it.awaited.isEmpty()) ? events : -1;
  }

  boolean hasThread(long id) {
    return participants.keySet().stream().anyMatch(thread -> thread.threadId() == id);
  }

  boolean isOnScheduledThread() {
    Participant caller = participants.get(Thread.currentThread());
    return caller != null && caller.branch != null;
  }

  /** Returns the calling thread, which is added if it is new. */
  Participant caller() {
    Participant caller = participants.computeIfAbsent(Thread.currentThread(), thread -> new Participant(null));
    caller.probe = ThreadProbe.CURRENT.get();
    caller.probe.scheduler = this;
    return caller;
  }

  /** Runs a branch until its first wait, and then continues the caller, which is null for the function itself. */
  void start(Participant caller, Branch branch, Runnable body) {
    Participant started = new Participant(branch);
    WorkflowThreads.BRANCHES.execute(() -> {
      locked(() -> {
        participants.put(Thread.currentThread(), started);
        awaitWake(caller());
      });
      try {
        body.run();
      } finally {
        // The lock keeps a late interrupt from reaching the thread's next task.
        locked(() -> {
          monitor.onWait(participants.remove(Thread.currentThread()));
          // An idle thread must not keep the execution in memory.
          started.probe.scheduler = null;
          dispatch();
        });
      }
    });
    if (caller == null) {
      resume(started);
    } else {
      ready.addFirst(caller);
      ready.addFirst(started);
      park(caller);
    }
  }

  /** Releases the lock until one of the events has happened, or the execution has ended. */
  void await(Participant caller, List<Event> any) {
    if (any.stream().allMatch(event -> event.order == 0)) {
      caller.awaited = any;
      any.forEach(event -> event.waiters.add(caller));
      park(caller);
    }
  }

  /** Releases the lock until all other threads wait. No outcome is handed over in between. */
  void awaitOthers(Participant caller) {
    Event turn = new Event();
    outcomes.addFirst(() -> fire(turn));
    await(caller, List.of(turn));
  }

  /** Makes an event happen. Its waiters run after the next {@link #await} or {@link #dispatch}. */
  void fire(Event event) {
    event.order = event.order == 0 ? ++events : event.order;
    while (!event.waiters.isEmpty()) {
      Participant waiter = event.waiters.get(0);
      waiter.awaited.forEach(other -> other.waiters.remove(waiter));
      waiter.awaited = List.of();
      ready.add(waiter);
    }
  }

  /** Runs {@code outcome}, with the lock, when the function has reacted to all earlier outcomes. */
  void enqueue(Runnable outcome) {
    outcomes.add(outcome);
    dispatch();
  }

  /** Wakes the next thread as soon as all others wait. */
  void dispatch() {
    while (!closed && hasBacklog() && monitor.allowsNext()) {
      watches.onBranchRunning();
      if (ready.isEmpty()) {
        outcomes.remove().run();
      } else {
        resume(ready.remove());
      }
    }
    if (!closed && !watches.isEmpty() && quietPeriod() >= 0) {
      watches.onBranchesWaiting();
    }
  }

  /** Ends the execution, and wakes all threads when its running steps have ended. */
  void close() {
    closed = true;
    unwind();
  }

  /** Delays the unwinding, because a finally block could close or change the objects that the attempt has captured. */
  void addBody(Object attempt) {
    neededBodies.add(attempt);
  }

  void removeBody(Object attempt) {
    neededBodies.remove(attempt);
    unwind();
  }

  /** Releases the lock until the calling thread may leave a closed execution. */
  void awaitUnwinding() {
    while (!unwinding) {
      unwound.awaitUninterruptibly();
    }
  }

  private void unwind() {
    if (!closed || unwinding || !neededBodies.isEmpty()) {
      return;
    }
    watches.onBranchRunning();
    unwinding = true;
    unwound.signalAll();
    participants.forEach((thread, participant) -> {
      participant.wake.signal();
      if (participant.branch != null) {
        participant.interrupted = true;
        thread.interrupt();
      }
    });
  }

  private void park(Participant caller) {
    monitor.onWait(caller);
    dispatch();
    awaitWake(caller);
  }

  private void resume(Participant next) {
    next.resuming = true;
    monitor.onWake(next);
    next.wake.signal();
  }

  private void awaitWake(Participant caller) {
    while (!caller.resuming && !unwinding) {
      caller.wake.awaitUninterruptibly();
    }
    caller.resuming = false;
    caller.interrupted = closed;
  }
}
