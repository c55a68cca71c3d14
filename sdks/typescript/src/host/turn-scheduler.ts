/**
 * Schedules the turn queues that have work. Node.js is single-threaded, so the scheduler yields to the event loop after
 * each time slice, which lets results be sent and frames be received. It sends heartbeats for turns that are still
 * waiting.
 */
import type { Execution } from "../turn/execution.js";
import type { TurnQueue } from "./turn-queue.js";

/** How long the scheduler starts turns before it yields to the event loop. */
const SLICE_MS = 20;
/** A turn that waited longer than this gets a heartbeat when it starts, which restores its full timeout. */
const LONG_WAIT_MS = 1_000;
/**
 * The heartbeat interval for waiting turns, as a fraction of the shortest timeout among them. The interval is at most
 * LONG_WAIT_MS.
 */
const HEARTBEAT_FRACTION = 1 / 3;
/**
 * The number of event loop iterations between two time slices. They let queued frames be sent before the next action
 * can block the thread.
 */
const ROUNDS = 3;

/** Runs ready turn queues in order, in time slices. */
export class TurnScheduler {
  readonly #queues = new Set<TurnQueue>();
  readonly #sendHeartbeat: (turns: readonly Execution[]) => void;
  #scheduled = false;
  #sinceMs: number | undefined;
  #lastHeartbeatMs = 0;

  constructor(sendHeartbeat: (turns: readonly Execution[]) => void) {
    this.#sendHeartbeat = sendHeartbeat;
  }

  /** Schedules queues after the ones that are already waiting. */
  add(queues: Iterable<TurnQueue>): void {
    const nowMs = Date.now();
    if (this.#queues.size === 0) {
      this.#lastHeartbeatMs = nowMs;
    }
    for (const queue of queues) {
      this.#queues.add(queue);
    }
    if (!this.#scheduled) {
      this.#run(nowMs);
    }
  }

  /** Removes all queues. */
  clear(): void {
    this.#queues.clear();
  }

  /** All work in one event loop iteration shares a time slice, so that many small messages cannot starve the loop. */
  #run(startMs: number): void {
    this.#scheduled = false;
    const beginsSlice = this.#sinceMs === undefined;
    const sliceEndMs = (this.#sinceMs ??= startMs) + SLICE_MS;
    let nowMs = startMs;
    let isAnyBusy = false;
    for (const queue of this.#queues) {
      if (nowMs >= sliceEndMs) {
        this.#scheduled = true;
        this.#heartbeatWaitingTurns();
        inRounds(ROUNDS, () => this.#run(Date.now()));
        break;
      }
      this.#queues.delete(queue);
      const { head } = queue;
      if (head !== undefined && !head.begun && nowMs - head.receivedMs > LONG_WAIT_MS) {
        this.#sendHeartbeat([head]);
      }
      if (!queue.pump(sliceEndMs)) {
        this.#queues.add(queue);
      }
      isAnyBusy ||= queue.busy;
      nowMs = Date.now();
    }
    if (beginsSlice && nowMs === startMs && !isAnyBusy) {
      // The slice is still unused, so drop it without the cost of a callback.
      this.#sinceMs = undefined;
    } else if (beginsSlice) {
      setImmediate(() => {
        this.#sinceMs = undefined;
      });
    }
  }

  #heartbeatWaitingTurns(): void {
    const heads = [...this.#queues].flatMap(({ head }) => (head === undefined || head.begun ? [] : [head]));
    const shortestMs = Math.min(...heads.map(({ spec }) => spec.timeoutMs || Infinity));
    if (Date.now() - this.#lastHeartbeatMs >= Math.min(shortestMs * HEARTBEAT_FRACTION, LONG_WAIT_MS)) {
      this.#lastHeartbeatMs = Date.now();
      this.#sendHeartbeat(heads);
    }
  }
}

function inRounds(rounds: number, then: () => void): void {
  setImmediate(() => (rounds > 1 ? inRounds(rounds - 1, then) : then()));
}
