/** Finds the promises with which a branch of `wf.race` waits on a hand-built queue. The SDK cannot stop such a wait. */
import { createHook } from "node:async_hooks";

import { currentOrigin } from "../turn/unawaited-errors.js";

/** The number of promises that are examined at the start of a branch, each with a stack trace. */
const PROMISES_MAX = 8;
const CONSTRUCTOR_FRAME = /new Promise \(|\.withResolvers \(/;

/** Records the promises that synchronous code creates. An older promise is shared, so a loser takes nothing from it. */
export class QueueWaits {
  readonly #created: { readonly promise: Promise<unknown>; readonly trace: Error }[] = [];

  /** Calls `start`. The hook is enabled only meanwhile, because it slows down every promise. */
  record<T>(start: () => T): T {
    const init = (_id: number, _type: string, _trigger: number, promise: object): void => {
      // An HTTP host creates promises of its own, outside the function, when it sends a status.
      if (promise instanceof Promise && currentOrigin() !== undefined && this.#created.length < PROMISES_MAX) {
        this.#created.push({ promise, trace: new Error() });
      }
    };
    let hook: ReturnType<typeof createHook> | undefined;
    try {
      hook = createHook({ init }).enable();
    } catch {
      // Other runtimes lack async hooks, and so give no warning.
    }
    try {
      return start();
    } finally {
      hook?.disable();
    }
  }

  /** Returns the first `new Promise`, after the promises of the async functions that have led to it. */
  promises(): Promise<unknown>[] {
    const last = this.#created.findIndex(({ trace }) => CONSTRUCTOR_FRAME.test(String(trace.stack)));
    return this.#created.slice(0, last + 1).map(({ promise }) => promise);
  }
}
