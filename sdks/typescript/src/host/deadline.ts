/** Enforces the timeout of a running turn. */
import type { Execution } from "../turn/execution.js";

/**
 * How long after a turn's deadline the host aborts the turn. The delay lets the node time out first, because the node
 * decides whether to retry.
 */
const TIMEOUT_GRACE_MS = 100;

/** Aborts the turn when its deadline has passed. Clear `turn.timer` when the turn ends. */
export function watchDeadline(turn: Execution): void {
  if (!turn.ended && Number.isFinite(turn.deadlineMs)) {
    const leftMs = (): number => turn.deadlineMs + TIMEOUT_GRACE_MS - Date.now();
    // A heartbeat may have moved the deadline since the timer was set.
    turn.timer = setTimeout(() => (leftMs() > 0 ? watchDeadline(turn) : turn.abort("timeout")), Math.max(0, leftMs()));
  }
}
