package io.callboard.sdk.internal;

import io.callboard.type.v1.ActorId;
import java.util.ArrayDeque;
import java.util.HashMap;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.Executor;

/**
 * Schedules runs, which are batches of consecutive turns of one actor. The runs of one activation
 * execute sequentially, and different activations execute concurrently. An activation has a queue
 * only while one of its runs is executing.
 */
final class RunQueues {
  private record Activation(ActorId actor, long activation) {}

  private final Executor executor;
  /** The runs that are waiting, by activation. An idle activation has no entry. */
  private final Map<Activation, Queue<Runnable>> busy = new HashMap<>();

  RunQueues(Executor executor) {
    this.executor = executor;
  }

  /**
   * Starts a run, or queues it behind the activation's earlier runs. The run must call {@link #finished} when it finishes.
   */
  void submit(ActorId actor, long activation, Runnable run) {
    synchronized (busy) {
      Activation key = new Activation(actor, activation);
      Queue<Runnable> waiting = busy.get(key);
      if (waiting != null) {
        waiting.add(run);
        return;
      }
      busy.put(key, new ArrayDeque<>(0));
    }
    executor.execute(run);
  }

  /** Marks the activation's current run as finished, and starts the next one. */
  void finished(ActorId actor, long activation) {
    Runnable following;
    synchronized (busy) {
      Activation key = new Activation(actor, activation);
      Queue<Runnable> waiting = busy.get(key);
      following = waiting == null ? null : waiting.poll();
      if (following == null) {
        busy.remove(key);
      }
    }
    if (following != null) {
      executor.execute(following);
    }
  }
}
