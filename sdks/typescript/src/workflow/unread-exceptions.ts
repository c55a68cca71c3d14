/** Reports the bugs in branches that the function never joins. */
import { isCallboardError } from "../errors.js";
import type { Branches } from "./branches.js";
import { callSite } from "./call-site.js";

/** The rejected promises that have got a handler later. */
let handledLate: WeakSet<Promise<unknown>> | undefined;

export class UnreadExceptions {
  readonly #branches: Branches;
  readonly #rejections = new Map<Promise<unknown>, unknown>();

  constructor(branches: Branches) {
    this.#branches = branches;
  }

  /** Adds an unhandled rejection, which the function may still await. */
  add(promise: Promise<unknown>, thrown: unknown): void {
    if (handledLate === undefined) {
      handledLate = new WeakSet();
      process.on("rejectionHandled", (handled) => handledLate?.add(handled));
    }
    if (this.#branches.isOpen) {
      this.#rejections.set(promise, thrown);
    }
  }

  /** Warns of the rejections that still have no handler. */
  report(): void {
    this.#rejections.forEach((thrown, promise) => handledLate?.has(promise) || this.warn(thrown));
    this.#rejections.clear();
  }

  /** Callers see warnings, so this one omits the exception's message. */
  warn(thrown: unknown): void {
    const cause = mainCause(thrown);
    if (!isCallboardError(cause)) {
      const what = cause instanceof Error ? cause.constructor.name + callSite(cause).place : "a value";
      this.#branches.warn("UNREAD_EXCEPTION", `A branch has thrown ${what}, and the function has not read that exception. Correct the code, or await the branch.`);
    }
  }
}

/** Unwraps the errors of `Promise.any`. A bug takes precedence, so that it blocks the run. */
export function mainCause(thrown: unknown): unknown {
  const causes = !isCallboardError(thrown) && thrown instanceof AggregateError ? thrown.errors.map(mainCause) : [];
  return causes.find((cause) => !isCallboardError(cause)) ?? causes[0] ?? thrown;
}
