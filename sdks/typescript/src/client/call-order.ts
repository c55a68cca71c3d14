/**
 * The call queues of one client. An actor has a queue only while it has unanswered calls.
 */
import { CallboardError, Code } from "../errors.js";
import type { ActorId } from "../gen/callboard/type/v1/type_pb.js";
import type { QueueClock, QueuedCall } from "./call-queue.js";
import { CallQueue, QUEUED_CALLS_MAX } from "./call-queue.js";

/** A handle to one call in its actor's queue. Each method calls the `CallQueue` method of the same name. */
export interface QueueHandle {
  refused(delayMs: number): void;
  outOfOrder(): void;
  answered(): void;
  abandoned(): void;
}

const CLOCK: QueueClock = {
  now: () => performance.now(),
  later(task, delayMs) {
    const timer = setTimeout(task, delayMs);
    return () => clearTimeout(timer);
  },
};

/** Orders the calls to each actor. */
export class CallOrder {
  readonly #queues = new Map<string, CallQueue>();

  /**
   * Appends a call to its actor's queue.
   *
   * @throws CallboardError TOO_MANY_CALLS if the actor's queue is full.
   */
  join({ system, type, key }: ActorId, requestId: string, send: QueuedCall["send"]): QueueHandle {
    // The only actor of a named type can be addressed with or without its key.
    const name = `${system || "default"}/${type}/${key || type}`;
    const queue = this.#queues.get(name) ?? new CallQueue(CLOCK);
    if (queue.size >= QUEUED_CALLS_MAX) {
      const message = `This client has ${QUEUED_CALLS_MAX} unanswered calls to ${name}. The call was not sent; wait for some of them to complete.`;
      const metadata = { limit: String(QUEUED_CALLS_MAX) };
      throw new CallboardError(Code.RESOURCE_EXHAUSTED, "TOO_MANY_CALLS", message, { retry: "safe", metadata });
    }
    this.#queues.set(name, queue);
    const call = queue.add(requestId, send);
    const leave = (how: "answered" | "abandoned"): void => {
      queue[how](call);
      if (queue.size === 0 && this.#queues.get(name) === queue) {
        this.#queues.delete(name);
      }
    };
    return {
      refused: (delayMs) => queue.refused(call, delayMs),
      outOfOrder: () => queue.outOfOrder(call),
      answered: () => leave("answered"),
      abandoned: () => leave("abandoned"),
    };
  }
}
