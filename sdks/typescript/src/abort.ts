/**
 * Shares one abort listener among all users of an `AbortSignal`. One signal may cancel thousands of calls, and Node.js
 * warns of a memory leak when a signal has more than ten listeners.
 */

/** The callbacks that are registered for each signal. */
const waiting = new WeakMap<AbortSignal, Set<() => void>>();

/**
 * Calls `run` once when the signal is aborted. Returns a function that unregisters the callback. The caller must call
 * that function when the callback is not needed any more.
 */
export function onAbort(signal: AbortSignal | undefined, run: () => void): () => void {
  if (signal === undefined) {
    return () => undefined;
  }
  const all = waiting.get(signal) ?? listen(signal);
  all.add(run);
  return () => {
    all.delete(run);
    if (all.size === 0 && waiting.get(signal) === all) {
      // Remove the unused listener, which would otherwise keep the signal in memory.
      signal.removeEventListener("abort", runCallbacks);
      waiting.delete(signal);
    }
  };
}

function listen(signal: AbortSignal): Set<() => void> {
  const all = new Set<() => void>();
  waiting.set(signal, all);
  signal.addEventListener("abort", runCallbacks, { once: true });
  return all;
}

function runCallbacks(this: AbortSignal): void {
  const all = waiting.get(this) ?? [];
  waiting.delete(this);
  for (const run of [...all]) {
    run();
  }
}
