/** Simulates a node's retry policy for one-way calls whose action fails. */
import type { RetrySettings } from "../definition.js";
import { toMillis } from "../duration.js";
import type { CallboardError } from "../errors.js";

const ATTEMPTS = 10;
const PAUSE = "1s";
const LONGEST_PAUSE = "1m";

/** Error reasons that are retried without an attempt limit, because a later deploy may fix them. */
const START_FAILURES: ReadonlySet<string> = new Set(["STATE_UNREADABLE", "INIT_FAILED"]);

/** Returns true if the error is the call's final result, and so is not retried. */
export function isFinalError(error: CallboardError, { reasons = [] }: RetrySettings = {}): boolean {
  return error.fromActor && !error.crashed && error.retry !== "safe" && !reasons.includes(error.reason);
}

/** True if the actor could not start, so that the action did not run. */
export function isStartFailure(error: CallboardError): boolean {
  return START_FAILURES.has(error.reason);
}

/** Returns the pause before the next attempt in milliseconds, or undefined if the call becomes a dead letter. */
export function pauseAfter(failures: number, error: CallboardError, policy: RetrySettings = {}): number | undefined {
  const waits = isStartFailure(error);
  const { attempts = ATTEMPTS, pause = PAUSE, maxPause = LONGEST_PAUSE } = policy;
  if (!waits && (failures >= attempts || !error.fromActor)) {
    return undefined;
  }
  const longestMs = Math.max(toMillis(pause), toMillis(maxPause));
  return Math.max(error.retryAfterMs, Math.min(longestMs, toMillis(pause) * 2 ** (failures - 1)));
}
