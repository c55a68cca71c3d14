/** Reports the errors of the branches and operations that the function never joins. */
import { isCallboardError } from "../errors.js";
import type { Branches } from "./branches.js";
import { callSite } from "./call-site.js";
import { wireErrorOf } from "./error-classes.js";
import { OperationPromise } from "./operation-promise.js";

/** The reasons of an operation that the node has stopped or refused. */
export const STOPS: readonly unknown[] = ["OPERATION_STOPPED", "RUN_CANCELLED"];

/** The rejected promises that have got a handler later. */
let handledLate: WeakSet<Promise<unknown>> | undefined;

export class UnreadExceptions {
  /** True once the runtime has reported an unhandled rejection. */
  hasUnhandled = false;
  readonly #branches: Branches;
  readonly #rejections = new Map<Promise<unknown>, unknown>();
  readonly #failedCleanups: unknown[] = [];
  readonly #patches = new Map<string, Promise<boolean>>();

  constructor(branches: Branches) {
    this.#branches = branches;
  }

  /** Adds an unhandled rejection or a failed operation, which the function may still await. */
  add(promise: Promise<unknown>, thrown: unknown): void {
    this.hasUnhandled ||= !(promise instanceof OperationPromise);
    if (handledLate === undefined && this.hasUnhandled) {
      handledLate = new WeakSet();
      process.on("rejectionHandled", (handled) => handledLate?.add(handled));
    }
    if (this.#branches.isOpen) {
      this.#rejections.set(promise, thrown);
    }
  }

  /** Adds the error of a shielded operation that has ended a loser of `wf.race`. */
  addFailedCleanup(thrown: unknown): void {
    if (this.#branches.hasReturned) {
      this.#warnOfFailure(thrown);
    } else {
      this.#failedCleanups.push(thrown);
    }
  }

  /** Adds the outcome of `patched`. A condition without `await` would always choose the new code. */
  addPatch(name: string, outcome: Promise<boolean>): void {
    this.#patches.set(name, outcome);
  }

  /** Warns of the unread bugs. An operation's error or an ActorError may be read until the normal end. */
  report(isNormalEnd: boolean): void {
    const isUnread = (promise: Promise<unknown>): boolean => (promise instanceof OperationPromise ? isNormalEnd && !promise.isRead : !handledLate?.has(promise));
    const unread = [...this.#rejections].filter(([promise]) => isUnread(promise)).map(([, thrown]) => thrown);
    unread.forEach((thrown) => this.warn(thrown));
    const [patch] = [...this.#patches].find(([, outcome]) => outcome instanceof OperationPromise && !outcome.isRead) ?? [];
    if (isNormalEnd && patch !== undefined) {
      this.#branches.warn("STEP_NOT_AWAITED", `The function has not awaited the result of patched "${patch}". Write "await wf.patched(...)", because a promise always counts as true.`);
    }
    if (isNormalEnd) {
      [...unread, ...this.#failedCleanups].forEach((thrown) => this.#warnOfFailure(thrown));
    }
  }

  /** Warns of a bug. Callers see warnings, so this one omits the exception's message. */
  warn(thrown: unknown): void {
    const cause = mainCause(thrown);
    if (!isCallboardError(cause)) {
      const what = cause instanceof Error ? cause.constructor.name + callSite(cause).place : "a value";
      this.#branches.warn("UNREAD_EXCEPTION", `A branch has thrown ${what}, and the function has not read that exception. Correct the code, or await the branch.`);
    }
  }

  #warnOfFailure(thrown: unknown): void {
    const failure = failureOf(thrown);
    if (failure !== undefined && !STOPS.includes(failure.reason) && !STOPS.includes(failureOf((thrown as Error).cause)?.reason)) {
      const what = `${failure.operation ? `The operation "${failure.operation}"` : "A branch"} has failed with ${failure.reason || "an error"}`;
      this.#branches.warn("UNREAD_EXCEPTION", `${what}, and the function has not read that error. Await the promise, or catch the error.`);
    }
  }
}

/** Describes an operation's error or an ActorError. Returns undefined for a bug. */
export function failureOf(thrown: unknown): { readonly reason: string; readonly operation: string | undefined } | undefined {
  const cause = mainCause(thrown);
  const error = isCallboardError(cause) ? (wireErrorOf(cause) ?? cause) : undefined;
  return error && { reason: error.reason, operation: error.metadata["operation"] };
}

/** Unwraps the errors of `Promise.any`. A bug takes precedence, so that it blocks the run. */
export function mainCause(thrown: unknown): unknown {
  const causes = !isCallboardError(thrown) && thrown instanceof AggregateError ? thrown.errors.map(mainCause) : [];
  return causes.find((cause) => !isCallboardError(cause)) ?? causes[0] ?? thrown;
}
