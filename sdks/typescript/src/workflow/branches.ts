/** Hands events to a workflow function one at a time, and notices when something else wakes the function. */
import type { ForeignWait } from "../gen/callboard/host/v1/workflow_pb.js";
import { callSite } from "./call-site.js";
import type { FalseSignals } from "./false-signals.js";
import { NativeRaces } from "./native-races.js";
import { UnreadExceptions } from "./unread-exceptions.js";
import { UnstableValues } from "./unstable-values.js";

/** The execution, as its branches see it. */
export interface BranchObserver {
  hasPendingOperations(): boolean;
  notice(reason: string, message: string, blocks: boolean): void;
}

/** A timer or a request that the function has started outside a step. */
export interface NativeWait {
  readonly description: string;
  readonly isOfLibrary: boolean;
  /** The number of events that had been handed over at its start. */
  readonly events: number;
  /** The reaction that has started it. */
  readonly reaction: number;
  isPending(): boolean;
}

/** The function without the hook of foreign-waits.ts. */
const { setImmediate } = globalThis;

/** How many `setImmediate` calls of the function may hold back one event. A loop that polls would hold it for ever. */
const YIELDS_MAX = 10_000;
/** The reasons of the warnings that a replay may not find again, because it runs no steps. */
const ATTEMPT_WARNINGS = ["ARGUMENTS_CHANGED", "FIELD_NOT_STORED"];
const ADVICE = "A replay cannot repeat it. Use wf.sleep, wf.race or an operation's timeout instead of a timer, and move I/O into a step.";

/** Counts the iterations of the event loop in which events were handed over. All executions share one immediate for it. */
let iteration = 0;
let isIterationOpen = false;

function closeIteration(): void {
  iteration += 1;
  isIterationOpen = false;
}

export class Branches {
  /** The number of times that an event, also a foreign one, has woken the function. */
  reaction = 0;
  /** The warnings that the updates of attempts repeat. */
  attemptWarnings: { readonly reason: string; readonly message: string }[] | undefined;
  /** The number of events that have been handed over. */
  #events = 0;
  /** Unset after the execution's end, so that a leaked async context does not keep the execution alive. */
  #observer: BranchObserver | undefined;
  #queue: ((() => void) | undefined)[] = [];
  #next = 0;
  #stalled = 0;
  #yielding = 0;
  #yields = 0;
  #iteration = -1;
  /** True once the function has returned or restarted. The losers of its races still clean up then. */
  hasReturned = false;
  #waits: Set<NativeWait> | undefined;
  /** The native wait that has ended since the last event. */
  #cause: string | undefined;
  /** The native wait that has caused this reaction, if operations were pending. */
  #wokenBy: string | undefined;
  /** The native wait that has won a race against an operation. */
  #raced: string | undefined;
  #races: NativeRaces | undefined;
  #unread: UnreadExceptions | undefined;
  /** Set once a signal with the value false has arrived. */
  falseSignals: FalseSignals | undefined;
  #unstableValues: UnstableValues | undefined;
  #warnings: Set<string> | undefined;

  constructor(observer: BranchObserver) {
    this.#observer = observer;
  }

  get isOpen(): boolean {
    return this.#observer !== undefined;
  }

  get races(): NativeRaces {
    return (this.#races ??= new NativeRaces(this));
  }

  get unread(): UnreadExceptions {
    return (this.#unread ??= new UnreadExceptions(this));
  }

  get unstableValues(): UnstableValues {
    return (this.#unstableValues ??= new UnstableValues(this));
  }

  /** True if a branch has thrown while nothing awaited it. */
  get hasUnhandled(): boolean {
    return this.#unread?.hasUnhandled === true;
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
    this.#events += 1;
    this.reaction += 1;
    this.#wokenBy = undefined;
    this.#yields = 0;
    this.#resume();
  }

  close(): void {
    this.#observer = undefined;
    this.#waits = undefined;
    this.#unread = undefined;
    this.#races?.close();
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

  /** Lets the runtime report the rejections that the code has caused or handled. No event is handed over meanwhile. */
  flushRejections(): Promise<void> {
    this.hold();
    return new Promise((resolve) => setImmediate(resolve));
  }

  /** Records a native wait of the running code. Returns the function to call when the wait ends. */
  beginWait(construct: string, isPending: (isOfLibrary: boolean) => boolean = () => true): (wakes?: boolean) => void {
    const { place, isOfLibrary } = callSite();
    if (!isOfLibrary) {
      this.observe();
    }
    const wait = { description: construct + place, isOfLibrary, events: this.#events, reaction: this.reaction, isPending: () => isPending(isOfLibrary) };
    (this.#waits ??= new Set()).add(wait);
    return (wakes = true) => {
      if (construct !== "setInterval") {
        this.#waits?.delete(wait);
      }
      if (wakes) {
        this.#iteration = -1;
        this.#cause = wait.description;
        if (!isOfLibrary) {
          this.#warnOfWait(wait.description);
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
    this.#wokenBy = isCertain && this.#observer.hasPendingOperations() ? description : undefined;
    this.reaction += 1;
    this.#warnOfWait(description);
    this.#resume();
  }

  /** Returns the number of pending native waits that have begun in this reaction or a later one. */
  countPendingWaits(since: number): number {
    return this.#pendingWaits().filter(({ reaction }) => reaction >= since).length;
  }

  /** Notes whether a foreign event has decided a race against operations, which began in the reaction `since`. */
  endRace(since: number): void {
    this.observe();
    if (this.reaction > since) {
      this.#raced ??= this.#wokenBy;
    }
  }

  /** Warns of the signals and the exceptions that are lost when the function ends or restarts. */
  checkEnd(end: "return" | "restart" | "throw"): void {
    this.#races?.reportUnread((_, isCertain) => isCertain || end === "restart");
    this.hasReturned = end !== "throw";
    this.#unread?.report(this.hasReturned);
    const ignored = this.hasReturned ? this.falseSignals?.describeUnread() : undefined;
    if (ignored !== undefined) {
      this.warn("SIGNAL_VALUE_IGNORED", ignored);
    }
  }

  /** Blocks the run if a replay may not repeat the request that follows. */
  checkRequest(): void {
    this.observe();
    if (this.#raced !== undefined) {
      this.#observer?.notice("FOREIGN_WAIT", `The wait for ${this.#raced} has decided a race. ${ADVICE}`, true);
    }
  }

  /** Returns a pending wait that is not an operation, preferably a certain one. */
  foreignWait(): ForeignWait | undefined {
    const hasOperations = this.#observer?.hasPendingOperations();
    // A timer that has lost a race against an operation keeps running, although nothing waits for it.
    const waits = this.#pendingWaits()
      .map(({ description, isOfLibrary, events }) => ({ description, uncertain: hasOperations === true && (isOfLibrary || events < this.#events) }));
    const unknown = hasOperations ? undefined : { description: "a promise that is not an operation", uncertain: false };
    const wait = waits.find(({ uncertain }) => !uncertain) ?? waits[0] ?? unknown;
    return wait && { $typeName: "callboard.host.v1.ForeignWait", ...wait };
  }

  /** Sends the first warning of each kind. */
  warn(reason: string, message: string): void {
    if (!this.#warnings?.has(reason)) {
      (this.#warnings ??= new Set()).add(reason);
      if (ATTEMPT_WARNINGS.includes(reason)) {
        this.attemptWarnings = [...(this.attemptWarnings ?? []), { reason, message }];
      }
      this.#observer?.notice(reason, message, false);
    }
  }

  #warnOfWait(description: string): void {
    this.warn("FOREIGN_WAIT", `The function waits for ${description}. ${ADVICE}`);
  }

  /** Also forgets the timers that were cleared. */
  #pendingWaits(): NativeWait[] {
    this.#waits?.forEach((wait) => wait.isPending() || this.#waits?.delete(wait));
    return [...(this.#waits ?? [])];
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
