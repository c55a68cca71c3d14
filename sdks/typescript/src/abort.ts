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
  const callbacks = waiting.get(signal) ?? listen(signal);
  callbacks.add(run);
  return () => {
    callbacks.delete(run);
    if (callbacks.size === 0 && waiting.get(signal) === callbacks) {
      // Remove the unused listener, which would otherwise keep the signal in memory.
      signal.removeEventListener("abort", runCallbacks);
      waiting.delete(signal);
    }
  };
}

function listen(signal: AbortSignal): Set<() => void> {
  const callbacks = new Set<() => void>();
  waiting.set(signal, callbacks);
  signal.addEventListener("abort", runCallbacks, { once: true });
  return callbacks;
}

function runCallbacks(this: AbortSignal): void {
  const callbacks = waiting.get(this) ?? [];
  waiting.delete(this);
  for (const run of [...callbacks]) {
    run();
  }
}
