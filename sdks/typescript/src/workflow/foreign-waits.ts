/**
 * Wraps the runtime's timers, clock, random values, `fetch` and races, so that an execution learns when its function uses them.
 * For all other code, they behave as before. An async hook would need no wrappers, but would slow down every promise.
 */
import crypto from "node:crypto";
import modules from "node:module";
import timers from "node:timers";
import timerPromises from "node:timers/promises";

import { currentOrigin, runOutside } from "../turn/unawaited-errors.js";
import type { Branches } from "./branches.js";
import type { Code } from "./closures.js";
import type { UnstableCall } from "./unstable-values.js";

/** Runs instead of a native function that a workflow function calls. */
type Hook = (branches: Branches, native: (...args: any[]) => any, args: any[]) => unknown;

const READS_CLOCK = /\bnew Date\b(?!\s*\(\s*[^\s)])|dayjs/;

let isInstalled = false;
let isDateWatched = false;

/** Installs the wrappers, once. Only a host with workflows calls it. */
export function watchForeignWaits(workflow: Code): void {
  if (!isDateWatched && READS_CLOCK.test(String(workflow))) {
    isDateWatched = true;
    watchDate();
  }
  if (isInstalled) {
    return;
  }
  isInstalled = true;
  for (const owner of [globalThis, timers]) {
    wrap(owner, "setTimeout", timer("setTimeout"));
    wrap(owner, "setInterval", timer("setInterval"));
    wrap(owner, "setImmediate", immediate);
  }
  wrap(timerPromises, "setImmediate", immediate);
  wrap(timerPromises, "setTimeout", promised("setTimeout"));
  wrap(timerPromises.scheduler, "wait", promised("scheduler.wait"));
  wrap(globalThis, "fetch", promised("fetch"));
  wrap(AbortSignal, "timeout", abortTimer);
  wrap(Date, "now", unstable("Date.now"));
  wrap(Math, "random", unstable("Math.random"));
  for (const name of ["instant", "zonedDateTimeISO", "plainDateTimeISO", "plainDateISO", "plainTimeISO"]) {
    wrap(Reflect.get(globalThis, "Temporal")?.Now, name, unstable("Temporal.Now"));
  }
  watchDateFormats();
  for (const name of ["randomUUID", "getRandomValues"] as const) {
    wrap(globalThis.crypto, name, unstable(name));
  }
  for (const name of ["randomUUID", "randomInt", "randomBytes"] as const) {
    wrap(crypto, name, unstable(name));
  }
  wrap(Promise, "race", race);
  wrap(Promise, "any", race);
  try {
    modules.syncBuiltinESMExports();
  } catch {
    // Other runtimes may lack this function. An imported timer is then reported without its name.
  }
}

function wrap(owner: object | undefined, name: string, hook: Hook): void {
  const native: unknown = owner && Reflect.get(owner, name);
  if (owner === undefined || typeof native !== "function") {
    return;
  }
  function wrapper(this: unknown, ...args: unknown[]): unknown {
    const branches = currentOrigin()?.branches;
    return branches?.isOpen ? hook(branches, (native as () => unknown).bind(this), args) : Reflect.apply(native as () => unknown, this, args);
  }
  // `util.promisify` reads a property of the timer functions.
  Reflect.set(owner, name, Object.defineProperties(wrapper, Object.getOwnPropertyDescriptors(native)));
}

function timer(construct: string): Hook {
  return (branches, native, [callback, ...rest]) => {
    if (typeof callback !== "function") {
      return native(callback, ...rest);
    }
    const handle: NodeJS.Timeout & { _destroyed?: boolean } = native(function (this: unknown, ...args: unknown[]) {
      end();
      Reflect.apply(callback, this, args);
    }, ...rest);
    // Libraries flush logs and metrics with timers that do not keep the process alive.
    const end = branches.beginWait(construct, (isOfLibrary) => handle._destroyed === false && (!isOfLibrary || handle.hasRef()));
    return handle;
  };
}

function promised(construct: string): Hook {
  return (branches, native, args) => {
    const promise = Promise.resolve(runOutside(() => native(...args)));
    const end = branches.beginWait(construct);
    // The function itself aborts a timer that it no longer needs.
    promise.then(() => end(), (error?: Error) => end(error?.name !== "AbortError"));
    return promise;
  };
}

function unstable(call: UnstableCall): Hook {
  return (branches, native, args) => {
    branches.unstableValues.check(call);
    return native(...args);
  };
}

/** Programs compare types with `Date`, so it cannot be wrapped. Only the reads of the global variable are watched. */
function watchDate(): void {
  let current = Date;
  const get = (): DateConstructor => {
    const branches = currentOrigin()?.branches;
    return branches?.isOpen ? branches.unstableValues.checkDateUse(current) : current;
  };
  Reflect.defineProperty(globalThis, "Date", { configurable: true, get, set: (replacement) => (current = replacement) });
}

/** A format reads the clock if it gets no date. Its `format` is a getter that returns a bound function. */
function watchDateFormats(): void {
  const { prototype } = Intl.DateTimeFormat;
  const hook: Hook = (branches, native, args) => (args[0] === undefined ? unstable("Intl.DateTimeFormat")(branches, native, args) : native(...args));
  wrap(prototype, "formatToParts", hook);
  const getNative = Reflect.getOwnPropertyDescriptor(prototype, "format")?.get;
  function get(this: Intl.DateTimeFormat): unknown {
    const bound = { format: getNative?.call(this) as unknown };
    if (currentOrigin()?.branches?.isOpen) {
      wrap(bound, "format", hook);
    }
    return bound.format;
  }
  if (getNative !== undefined) {
    Reflect.defineProperty(prototype, "format", { get });
  }
}

const immediate: Hook = (branches, native, args) => {
  branches.hold();
  return native(...args);
};

const abortTimer: Hook = (branches, native, args) => {
  const signal: AbortSignal = runOutside(() => native(...args));
  const end = branches.beginWait("AbortSignal.timeout");
  signal.addEventListener("abort", () => end(), { once: true });
  return signal;
};

const race: Hook = (branches, native, [values]) => (typeof values?.[Symbol.iterator] === "function" ? branches.races.run(native, [...values]) : native(values));
