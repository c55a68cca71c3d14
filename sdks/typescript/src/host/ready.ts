/**
 * Schedules the turn queues that have work. Node.js is single-threaded, so the scheduler yields to the event loop after
 * each time slice, which lets results be sent and frames be received. It sends heartbeats for turns that are still
 * waiting.
 */
import type { Execution } from "../turn/execution.js";
import type { Lane } from "./lane.js";

/** How long the scheduler starts turns before it yields to the event loop. */
const SLICE_MS = 20;
/** A turn that waited longer than this gets a heartbeat when it starts, which restores its full timeout. */
const LONG_WAIT_MS = 1_000;
/**
 * Waiting turns get a heartbeat each time this fraction of their shortest timeout has passed, or LONG_WAIT_MS if that
 * is shorter.
 */
const ALIVE_SHARE = 1 / 3;
/**
 * The number of event loop iterations to yield, so that queued frames are sent before an action can block the thread.
 */
const ROUNDS = 3;

/** Runs ready turn queues in order, in time slices. */
export class ReadyLanes {
  readonly #lanes = new Set<Lane>();
  readonly #sayAlive: (turns: readonly Execution[]) => void;
  #scheduled = false;
  #sinceMs: number | undefined;
  #saidMs = 0;

  constructor(sayAlive: (turns: readonly Execution[]) => void) {
    this.#sayAlive = sayAlive;
  }

  /** Schedules queues after the ones that are already waiting. */
  add(lanes: Iterable<Lane>): void {
    if (this.#lanes.size === 0) {
      this.#saidMs = Date.now();
    }
    for (const lane of lanes) {
      this.#lanes.add(lane);
    }
    if (!this.#scheduled) {
      this.#run();
    }
  }

  /** Removes all queues. */
  clear(): void {
    this.#lanes.clear();
  }

  #run(): void {
    this.#scheduled = false;
    const sinceMs = (this.#sinceMs ??= this.#beginSlice());
    const hasTime = (): boolean => Date.now() - sinceMs < SLICE_MS;
    for (const lane of this.#lanes) {
      if (!hasTime()) {
        this.#scheduled = true;
        this.#tellWaiting();
        inRounds(ROUNDS, () => this.#run());
        return;
      }
      this.#lanes.delete(lane);
      const { head } = lane;
      if (head !== undefined && !head.begun && Date.now() - head.receivedMs > LONG_WAIT_MS) {
        this.#sayAlive([head]);
      }
      if (!lane.pump(hasTime)) {
        this.#lanes.add(lane);
      }
    }
  }

  /**
   * Starts a time slice. All work in one event loop iteration shares it, so that many small messages cannot starve the
   * loop.
   */
  #beginSlice(): number {
    setImmediate(() => {
      this.#sinceMs = undefined;
    });
    return Date.now();
  }

  #tellWaiting(): void {
    const heads = [...this.#lanes].flatMap(({ head }) => (head === undefined || head.begun ? [] : [head]));
    const shortestMs = Math.min(...heads.map(({ spec }) => spec.timeoutMs || Infinity));
    if (Date.now() - this.#saidMs >= Math.min(shortestMs * ALIVE_SHARE, LONG_WAIT_MS)) {
      this.#saidMs = Date.now();
      this.#sayAlive(heads);
    }
  }
}

function inRounds(rounds: number, then: () => void): void {
  setImmediate(() => (rounds > 1 ? inRounds(rounds - 1, then) : then()));
}
