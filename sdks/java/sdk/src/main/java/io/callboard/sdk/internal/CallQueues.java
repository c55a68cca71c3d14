package io.callboard.sdk.internal;

import io.callboard.sdk.CallException;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.RetryAdvice;
import io.callboard.type.v1.ActorId;
import java.util.HashMap;
import java.util.Map;
import java.util.function.Consumer;

/** A client's {@link CallQueue} for each actor that has unanswered calls. Used on the event loop only. */
final class CallQueues {
  private final CallQueue.Scheduler scheduler;
  private final Map<ActorId, CallQueue> queues = new HashMap<>();

  CallQueues(CallQueue.Scheduler scheduler) {
    this.scheduler = scheduler;
  }

  /**
   * Appends a call to the queue of an actor with a canonical id. Throws CallException with the reason TOO_MANY_CALLS if
   * the queue is full.
   */
  CallQueue.Call add(ActorId actor, String requestId, CallQueue.Gate gate, Consumer<String> send) {
    CallQueue queue = queues.computeIfAbsent(actor, key -> new CallQueue(scheduler, gate, () -> queues.remove(key)));
    if (queue.isFull()) {
      String message =
          "this client has " + CallQueue.CALLS_MAX + " unanswered calls to " + Wire.actorId(actor)
              + "; the call was not sent. Wait for earlier calls before starting more";
      throw new CallException(ErrorCode.RESOURCE_EXHAUSTED, "TOO_MANY_CALLS", message, RetryAdvice.SAFE);
    }
    return queue.add(requestId, send);
  }

  /** Stops all queues, so that no waiting call is sent. */
  void stop() {
    queues.values().forEach(CallQueue::stop);
  }
}
