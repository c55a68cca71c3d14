/**
 * The turn queue of an activation. Its turns run sequentially, each on the state that the previous one produced. Queues
 * of different activations run concurrently.
 */
import type { ActorImage, Execution, TurnCompletion } from "../turn/execution.js";

/** Consecutive turns that arrived in one frame, and the state that the first of them starts from. */
export interface Run {
  readonly image: ActorImage;
  readonly turns: readonly Execution[];
}

/** The events that a turn queue reports to its session. */
export interface TurnQueueEvents {
  /** An asynchronous turn has finished, so `pump` can be called again. */
  ready(queue: TurnQueue): void;
  /** A turn did not finish synchronously, so it needs a timeout timer. */
  started(turn: Execution): void;
  /** A turn finished. Returns the result that was sent, which is an error if the original exceeded a limit. */
  finished(turn: Execution, end: TurnCompletion): TurnCompletion;
  /** The queue is empty. */
  idle(queue: TurnQueue): void;
}

/** The turns of one activation, in order. */
export class TurnQueue {
  /** Identifies the actor and its activation. */
  readonly id: string;
  readonly #events: TurnQueueEvents;
  readonly #runs: Run[] = [];
  #image: ActorImage | undefined;
  #position = 0;
  #busy = false;
  /** When the current run began, on the monotonic clock. Set only if the run has several turns. */
  #beganMs = 0;
  /** True if the previous turn has replied, and has not deleted the actor. */
  #succeeded = false;

  constructor(id: string, events: TurnQueueEvents) {
    this.id = id;
    this.#events = events;
  }

  /** The running turn, or the next turn to run. */
  get head(): Execution | undefined {
    return this.#runs[0]?.turns[this.#position];
  }

  /** True while an asynchronous turn is running. */
  get busy(): boolean {
    return this.#busy;
  }

  /** Appends a run to the queue. `pump` starts it. */
  add(run: Run): void {
    this.#runs.push(run);
  }

  /**
   * Runs turns until one is asynchronous or the queue is empty. Returns false if the time slice ran out first. The
   * caller checks the time for the first turn.
   */
  pump(sliceEndMs: number): boolean {
    let isFirst = true;
    while (!this.#busy) {
      const run = this.#runs[0];
      if (run === undefined) {
        this.#events.idle(this);
        return true;
      }
      const turn = run.turns[this.#position];
      if (turn === undefined) {
        this.#runs.shift();
        this.#position = 0;
        this.#image = undefined;
        this.#succeeded = false;
        continue;
      }
      if (!isFirst && Date.now() >= sliceEndMs) {
        return false;
      }
      isFirst = false;
      if (this.#position === 0 && run.turns.length > 1) {
        this.#beganMs = performance.now();
      }
      if (!this.#mayStart(turn)) {
        turn.aborted ??= "cancelled";
      }
      this.#busy = true;
      const end = turn.start(this.#image ?? run.image, (late) => {
        this.#finish(turn, run, late);
        this.#events.ready(this);
      });
      if (end === undefined) {
        this.#events.started(turn);
        return true;
      }
      this.#finish(turn, run, end);
    }
    return true;
  }

  #mayStart({ spec: { startWithinMs = 0 } }: Execution): boolean {
    return startWithinMs === 0 || (this.#succeeded && performance.now() - this.#beganMs <= startWithinMs);
  }

  #finish(turn: Execution, run: Run, end: TurnCompletion): void {
    const sent = this.#events.finished(turn, end);
    if (sent.workflow?.delete === true) {
      this.#image = { state: undefined, tags: {} };
    } else if (sent.state !== undefined || sent.tags !== undefined) {
      const before = this.#image ?? run.image;
      this.#image = { state: sent.state ?? before.state, tags: sent.tags ?? before.tags };
    }
    this.#succeeded = sent.outcome.case === "reply" && sent.workflow?.delete !== true;
    this.#position += 1;
    this.#busy = false;
  }
}
