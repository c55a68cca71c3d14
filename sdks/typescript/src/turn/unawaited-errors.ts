/**
 * Handles errors from work that an action started but did not await. Node.js exits on an unhandled rejection, which
 * would stop every actor on the host. The host instead logs the responsible action and keeps running. Unhandled errors
 * from outside actions behave as usual.
 */
import { AsyncLocalStorage } from "node:async_hooks";

import { addressText } from "../address.js";
import type { ActorAddress } from "../invoker.js";
import type { Logger } from "../logger.js";
import type { Branches } from "../workflow/branches.js";
import type { RaceBranch } from "../workflow/race-branch.js";

/** The actor and action that started some work. */
export interface ActionOrigin {
  readonly actor: ActorAddress;
  readonly action: string;
  /** True if `action` names the step of a workflow. */
  readonly isStep?: boolean;
  /** Set in the code of a workflow function, outside its steps. */
  readonly branches?: Branches;
  /** The innermost branch of `wf.race` that contains the code. */
  readonly race?: RaceBranch;
}

const callers = new WeakMap<object, ActionOrigin>();
const loggers = new Set<Logger>();
const running = new AsyncLocalStorage<ActionOrigin | undefined>();

/** Associates an error with its action, because the error may surface after the turn. Returns the error. */
export function attributeError<E extends object>(caller: ActionOrigin, error: E): E {
  callers.set(error, caller);
  return error;
}

/** Runs an action in an async context, so that its unawaited work can be attributed to it. */
export function runAs<T>(caller: ActionOrigin, action: () => T): T {
  return running.run(caller, action);
}

/** Runs the SDK's own work, whose timers and requests must not count as waits of a workflow function. */
export function runOutside<T>(work: () => T): T {
  return running.run(undefined, work);
}

/** Returns the origin of the running code. */
export function currentOrigin(): ActionOrigin | undefined {
  return running.getStore();
}

/**
 * Installs process handlers that log unhandled errors from actions instead of exiting. Returns a function that removes
 * them.
 */
export function handleUnawaitedErrors(logger: Logger): () => void {
  if (loggers.size === 0) {
    process.on("unhandledRejection", onUnhandled);
    process.on("uncaughtExceptionMonitor", onUncaught);
  }
  loggers.add(logger);
  return () => {
    loggers.delete(logger);
    if (loggers.size === 0) {
      process.off("unhandledRejection", onUnhandled);
      process.off("uncaughtExceptionMonitor", onUncaught);
    }
  };
}

function onUnhandled(reason: unknown, promise: Promise<unknown>): void {
  const caller = callerOf(reason) ?? running.getStore();
  if (caller !== undefined) {
    caller.branches?.unread.add(promise, reason);
    report("unhandled rejection in work that an action did not await: await it, or make calls with ctx.tell", caller, reason);
  } else if (process.listenerCount("unhandledRejection") === 1) {
    // There is no other listener, so rethrow, as Node.js would without this listener.
    throw reason instanceof Error ? reason : new Error(`Unhandled rejection: ${String(reason)}`, { cause: reason });
  }
}

/**
 * Keeps the process alive when a callback, such as a timer, uses its context after the turn has ended.
 *
 * Node.js calls this monitor first, and then exits unless there is an "uncaughtException" listener. The monitor
 * therefore adds a listener for this one error.
 */
function onUncaught(error: unknown): void {
  const caller = callerOf(error);
  if (caller !== undefined && !process.hasUncaughtExceptionCaptureCallback()) {
    process.once("uncaughtException", () => {
      report("a callback used its context after the turn ended: use ctx.tell(…, { delay }) to run work later", caller, error);
    });
  }
}

function callerOf(error: unknown): ActionOrigin | undefined {
  return typeof error === "object" && error !== null ? callers.get(error) : undefined;
}

function report(message: string, { actor, action }: ActionOrigin, error: unknown): void {
  const [logger] = loggers;
  logger?.log("error", message, { actor: addressText(actor), action, error });
}
