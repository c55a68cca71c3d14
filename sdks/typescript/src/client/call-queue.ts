/**
 * Keeps the unanswered calls of one client to one actor in order. The queue decides when each call is sent, but does no
 * I/O. Each call names its predecessor, the earlier call that the node must have accepted first.
 *
 * Calls are sent immediately until the node rejects one. The queue then waits for the backoff of the oldest rejected
 * call, and resumes sending in order. From then on, a window limits the number of calls in flight. The window starts at
 * one call and grows with each reply.
 *
 * The queue also waits while its calls in flight are on a stream that takes no new calls.
 */
import { Pin } from "./routing/pin.js";

/** The maximum number of unanswered calls to one actor. Equal to the largest possible mailbox. */
export const QUEUED_CALLS_MAX = 100_000;
/**
 * If the window stays full for the stall timeout and no call is rejected, the calls in flight were probably accepted
 * and are just slow. The queue then widens the window. The stall timeout is STALL_FACTOR times the latency of the last
 * rejection, clamped to the bounds below.
 */
const STALL_FACTOR = 4;
const STALL_MS_MIN = 50;
const STALL_MS_MAX = 1_000;
/**
 * The initial and maximum delay before a call that was rejected with OUT_OF_ORDER is resent. The delay applies only
 * while the call's predecessor is still in flight.
 */
const PROBE_MS = 10;
const PROBE_MS_MAX = 1_000;

/** The clock and timer that a queue uses. Tests replace it. */
export interface QueueClock {
  now(): number;
  /** Runs the task after a delay. Returns a callback that cancels it. */
  later(task: () => void, delayMs: number): () => void;
}

/** A call in a queue. Only the queue reads or changes its fields. */
export interface QueuedCall {
  readonly requestId: string;
  readonly send: (afterRequestId: string, pin: Pin) => void;
  readonly number: number;
  previous: QueuedCall | undefined;
  next: QueuedCall | undefined;
  /** The round in which the call was sent; undefined while it waits to be sent. */
  round: number | undefined;
  sends: number;
  /** This call's predecessor when the call was last sent, and how often the predecessor had been sent by then. */
  after: QueuedCall | undefined;
  afterSends: number;
  sentAtMs: number;
  notBeforeMs: number;
  /** The current pause after OUT_OF_ORDER; 0 if the last rejection had another reason. */
  probeMs: number;
  removed: boolean;
}

/** The unanswered calls to one actor, oldest first. */
export class CallQueue {
  size = 0;
  readonly #clock: QueueClock;
  readonly #pin = new Pin();
  /** The oldest call of each request id. */
  readonly #byId = new Map<string, QueuedCall>();
  #last: QueuedCall | undefined;
  /** The oldest call that is not in flight. */
  #waiting: QueuedCall | undefined;
  #added = 0;
  /**
   * The number of the current round. A new round starts when a call of this round is rejected. Calls from earlier
   * rounds do not count toward the window, because the node has either accepted them or is about to reject them.
   */
  #round = 0;
  #inFlight = 0;
  #window = Infinity;
  #stallMs = STALL_MS_MIN;
  #cancelTimer: (() => void) | undefined;

  constructor(clock: QueueClock) {
    this.#clock = clock;
  }

  /** Appends a call. `send` is called for each of its attempts, possibly at once, and must not call back into the queue. */
  add(requestId: string, send: QueuedCall["send"]): QueuedCall {
    const previous = this.#last;
    const call: QueuedCall = {
      requestId,
      send,
      number: this.#added++,
      previous,
      next: undefined,
      round: undefined,
      sends: 0,
      after: undefined,
      afterSends: 0,
      sentAtMs: 0,
      notBeforeMs: 0,
      probeMs: 0,
      removed: false,
    };
    if (previous !== undefined) {
      previous.next = call;
    }
    this.#last = call;
    this.size += 1;
    if (!this.#byId.has(requestId)) {
      this.#byId.set(requestId, call);
    }
    if (this.#waiting === undefined) {
      this.#waiting = call;
      this.#sendReady();
    }
    return call;
  }

  /** Handles a rejection: the call is sent again after a delay, and later calls wait for it. */
  refused(call: QueuedCall, delayMs: number): void {
    call.probeMs = 0;
    this.#requeue(call, delayMs);
  }

  /**
   * Handles OUT_OF_ORDER, which means that the node has not accepted the call's predecessor. The call is sent again
   * when the predecessor has been resent or has completed. The call is also resent after a growing pause, because the
   * call may only have overtaken a slow predecessor on the network.
   */
  outOfOrder(call: QueuedCall): void {
    call.probeMs = Math.min(PROBE_MS_MAX, 2 * call.probeMs || PROBE_MS);
    this.#requeue(call, call.probeMs);
  }

  /** Removes a call that has received its final reply. */
  answered(call: QueuedCall): void {
    if (this.#remove(call)) {
      this.#window += 1;
      this.#sendReady();
    }
  }

  /** Removes a call that failed, timed out or was cancelled. Does nothing if the call was already removed. */
  abandoned(call: QueuedCall): void {
    if (this.#remove(call)) {
      // Defer sending, because the same signal or timeout may be about to cancel the next calls too.
      this.#setTimer(this.#waiting && (() => this.#sendReady()), 0);
    }
  }

  #requeue(call: QueuedCall, delayMs: number): void {
    if (call.round === this.#round) {
      this.#round += 1;
      this.#inFlight = 0;
      this.#window = 1;
      this.#stallMs = Math.min(STALL_MS_MAX, Math.max(STALL_MS_MIN, STALL_FACTOR * (this.#clock.now() - call.sentAtMs)));
    }
    call.round = undefined;
    call.notBeforeMs = this.#clock.now() + delayMs;
    if (this.#waiting === undefined || call.number < this.#waiting.number) {
      this.#waiting = call;
    }
    this.#sendReady();
  }

  /** Unlinks a call from the queue. Returns false if it had already been removed. */
  #remove(call: QueuedCall): boolean {
    if (call.removed) {
      return false;
    }
    const { previous, next } = call;
    if (call === this.#waiting) {
      this.#waiting = firstWaiting(next);
    }
    if (previous !== undefined) {
      previous.next = next;
    }
    if (next === undefined) {
      this.#last = previous;
    } else {
      next.previous = previous;
    }
    if (this.#byId.get(call.requestId) === call) {
      this.#byId.delete(call.requestId);
    }
    this.#inFlight -= call.round === this.#round ? 1 : 0;
    this.size -= 1;
    call.removed = true;
    // Clear the references to other calls. Otherwise a queue that never empties would keep all past calls in memory.
    call.previous = call.next = call.after = undefined;
    return true;
  }

  #sendReady(): void {
    // A blocked pin needs no timer, because the end of each call in flight leads here again.
    for (let call = this.#waiting; call !== undefined && !this.#pin.isBlocked; call = this.#waiting) {
      const after = this.#predecessorOf(call);
      const isUnblocked = call.probeMs > 0 && (after !== call.after || (after?.sends ?? 0) !== call.afterSends);
      const waitMs = isUnblocked || call.sends === 0 ? 0 : call.notBeforeMs - this.#clock.now();
      if (waitMs > 0) {
        return this.#setTimer(() => this.#sendReady(), waitMs);
      }
      if (this.#inFlight >= this.#window) {
        return this.#setTimer(() => this.#widen(), this.#stallMs);
      }
      call.round = this.#round;
      call.sends += 1;
      call.sentAtMs = this.#clock.now();
      call.after = after;
      call.afterSends = after?.sends ?? 0;
      this.#inFlight += 1;
      this.#waiting = firstWaiting(call.next);
      call.send(after?.requestId ?? "", this.#pin);
    }
    this.#setTimer(undefined, 0);
  }

  #widen(): void {
    this.#window *= 2;
    this.#sendReady();
  }

  /**
   * Returns the call that the node must accept before this one.
   *
   * This is the previous call in the queue, skipping any that repeat an earlier request id. For example, in the queue
   * A, B, A, C, the predecessor of C is B. The node counts the second A as accepted once it has the first A, so making
   * A the predecessor would let C overtake B.
   */
  #predecessorOf(call: QueuedCall): QueuedCall | undefined {
    let predecessor = call.previous;
    while (predecessor !== undefined && (this.#byId.get(predecessor.requestId)?.number ?? Infinity) < predecessor.number) {
      predecessor = predecessor.previous;
    }
    return predecessor;
  }

  #setTimer(task: (() => void) | undefined, delayMs: number): void {
    this.#cancelTimer?.();
    this.#cancelTimer = task && this.#clock.later(task, delayMs);
  }
}

function firstWaiting(from: QueuedCall | undefined): QueuedCall | undefined {
  let call = from;
  while (call?.round !== undefined) {
    call = call.next;
  }
  return call;
}
