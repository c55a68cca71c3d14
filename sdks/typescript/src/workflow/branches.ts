/** Hands events to a workflow function one at a time, and notices when something else wakes the function. */
import type { ForeignWait } from "../gen/callboard/host/v1/workflow_pb.js";
import { callSite } from "./call-site.js";

/** The execution, as its branches see it. */
export interface BranchObserver {
  hasPendingOperations(): boolean;
  notice(message: string, blocks: boolean): void;
}

/** A timer or a request that the function has started outside a step. */
export interface NativeWait {
  readonly description: string;
  readonly isOfLibrary: boolean;
  /** The number of events that had been handed over at its start. */
  readonly events: number;
  isPending(): boolean;
}

/** The function without the hook of foreign-waits.ts. */
const { setImmediate } = globalThis;

/** How many `setImmediate` calls of the function may hold back one event. A loop that polls would hold it for ever. */
const YIELDS_MAX = 10_000;
const ADVICE = "A replay cannot repeat it. Use wf.sleep, wf.race or an operation's timeout instead of a timer, and move I/O into a step.";

/** Counts the iterations of the event loop in which events were handed over. All executions share one immediate for it. */
let iteration = 0;
let isIterationOpen = false;

function closeIteration(): void {
  iteration += 1;
  isIterationOpen = false;
}

export class Branches {
  /** The number of events that have been handed over. */
  events = 0;
  /** Unset after the execution's end, so that a leaked async context does not keep the execution alive. */
  #observer: BranchObserver | undefined;
  #queue: ((() => void) | undefined)[] = [];
  #next = 0;
  #stalled = 0;
  #yielding = 0;
  #yields = 0;
  #iteration = -1;
  #waits: Set<NativeWait> | undefined;
  /** The native wait that has ended since the last event. */
  #cause: string | undefined;
  /** The native wait that has woken the function while operations were pending. */
  #raced: string | undefined;
  #hasWarned = false;

  constructor(observer: BranchObserver) {
    this.#observer = observer;
  }

  get isOpen(): boolean {
    return this.#observer !== undefined;
  }

  /** True if no event is queued, and no branch has yielded. */
  get isSettled(): boolean {
    return this.#queue.length + this.#yielding === 0;
  }

  /** Calls `event` once each branch has reacted to the earlier events, however the responses were batched. */
  put(event: () => void): void {
    this.#queue.push(event);
    setImmediate(() => this.#handOver());
  }

  /** Records that the function is about to react to its start or to a response. */
  begin(): void {
    this.events += 1;
    this.#yields = 0;
    this.#resume();
  }

  close(): void {
    this.#observer = undefined;
    this.#waits = undefined;
  }

  /** Holds back events while a branch yields with `setImmediate`. Call it just before the yield. */
  hold(): void {
    if (this.#iteration !== iteration || ++this.#yields > YIELDS_MAX) {
      return;
    }
    this.#yielding += 1;
    setImmediate(() => {
      this.#yielding -= 1;
      this.#resume();
      for (; this.#stalled > 0; this.#stalled -= 1) {
        setImmediate(() => this.#handOver());
      }
    });
  }

  /** Records a native wait of the running code. Returns the function to call when the wait ends. */
  beginWait(construct: string, isPending: (isOfLibrary: boolean) => boolean = () => true): (wakes?: boolean) => void {
    const { place, isOfLibrary } = callSite();
    const wait = { description: construct + place, isOfLibrary, events: this.events, isPending: () => isPending(isOfLibrary) };
    (this.#waits ??= new Set()).add(wait);
    return (wakes = true) => {
      if (construct !== "setInterval") {
        this.#waits?.delete(wait);
      }
      if (wakes) {
        this.#iteration = -1;
        this.#cause = wait.description;
        if (!isOfLibrary) {
          this.#warn(wait.description);
        }
      }
    };
  }

  /** Notes whether a foreign event has woken the running code. */
  observe(): void {
    if (this.#iteration === iteration || this.#observer === undefined) {
      return;
    }
    const description = this.#cause ?? `a timer, I/O or other promise before the code${callSite().place}`;
    // The cause may be another run, for example through a shared semaphore.
    const isCertain = this.#cause !== undefined || !isIterationOpen;
    if (isCertain && this.#observer.hasPendingOperations()) {
      this.#raced ??= description;
    }
    this.#warn(description);
    this.#resume();
  }

  /** Blocks the run if a replay may not repeat the request that follows. */
  checkRequest(): void {
    this.observe();
    if (this.#raced !== undefined) {
      this.#observer?.notice(`The wait for ${this.#raced} has ended while operations were pending. ${ADVICE}`, true);
    }
  }

  /** Returns a pending wait that is not an operation, preferably a certain one. */
  foreignWait(): ForeignWait | undefined {
    const hasOperations = this.#observer?.hasPendingOperations();
    // A timer that has lost a race against an operation keeps running, although nothing waits for it.
    const waits = [...(this.#waits ?? [])]
      .filter((wait) => wait.isPending())
      .map(({ description, isOfLibrary, events }) => ({ description, uncertain: hasOperations === true && (isOfLibrary || events < this.events) }));
    const unknown = hasOperations ? undefined : { description: "a promise that is not an operation", uncertain: false };
    const wait = waits.find(({ uncertain }) => !uncertain) ?? waits[0] ?? unknown;
    return wait && { $typeName: "callboard.host.v1.ForeignWait", ...wait };
  }

  #warn(description: string): void {
    if (!this.#hasWarned) {
      this.#hasWarned = true;
      this.#observer?.notice(`The function waits for ${description}. ${ADVICE}`, false);
    }
  }

  #resume(): void {
    this.#cause = undefined;
    this.#iteration = iteration;
    if (!isIterationOpen) {
      isIterationOpen = true;
      setImmediate(closeIteration);
    }
  }

  #handOver(): void {
    if (this.#yielding > 0) {
      this.#stalled += 1;
      return;
    }
    const event = this.#queue[this.#next];
    this.#queue[this.#next++] = undefined;
    if (this.#next === this.#queue.length) {
      this.#queue = [];
      this.#next = 0;
    }
    event?.();
  }
}
