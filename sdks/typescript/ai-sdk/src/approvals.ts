/** Waits for people's decisions about tool calls. */
import type { Duration, ReceivedSignal, ValueCodec } from "@callboard/sdk";
import { isCallboardError, jsonValue, toMillis } from "@callboard/sdk";

import type { Approval, Decision } from "./chunks.js";
import type { AgentOptions, AgentWorkflow, SignalNames } from "./options.js";

/** The signals that an agent waits for. A workflow that declares its `signals` must include them. */
export const agentSignals: { readonly approval: ValueCodec<Approval>; readonly stop: ValueCodec<void> } = {
  approval: jsonValue<Approval>(),
  stop: jsonValue(),
};

const REASON_LENGTH_MAX = 2_000;
const TIMEOUT_REASON = "Nobody approved the call in time.";

/**
 * A run delivers each signal to one wait, so agents that shared a signal would discard each other's decisions. An agent
 * cannot see the other agents of its run, and takes a `key` as the sign that there may be some.
 */
export function signalNamesOf(wf: AgentWorkflow, { signals, key = wf.id }: AgentOptions): SignalNames {
  if (signals === undefined && key !== wf.id) {
    throw new TypeError(
      `The agent with the key "${key}" needs an approval, but lacks the option "signals". Pass { approval: NAME, stop: NAME }, ` +
        "with names that no parallel agent of this run uses.",
    );
  }
  return signals ?? { approval: "approval", stop: "stop" };
}

/** Discards the unread approvals. Their senders had not seen the arguments of the requests that follow. */
export async function discardEarlyApprovals(wf: AgentWorkflow, signals: SignalNames): Promise<void> {
  let count = 0;
  while ((await receive(wf.scope(`early-${++count}`), signals, 0)) !== undefined) {}
}

/** Yields one decision for each id. Ends early after the signal `stop`. */
export async function* decisions(wf: AgentWorkflow, signals: SignalNames, ids: readonly string[], timeout: Duration | undefined): AsyncGenerator<Decision> {
  const pending = new Set(ids);
  const deadline = timeout === undefined ? undefined : new Date((await wf.now("asked")).getTime() + toMillis(timeout));
  for (let count = 1; pending.size > 0; count += 1) {
    const { winner, value } = await wf.race<Record<string, unknown>>(`wait-${count}`, {
      decided: (branch) => receive(branch, signals),
      stopped: (branch) => branch.signal(signals.stop),
      ...(deadline && { late: (branch: AgentWorkflow) => branch.sleepUntil("deadline", deadline) }),
    });
    if (winner !== "decided") {
      return yield* winner === "late" ? [...pending].map((id) => ({ id, approved: false, reason: TIMEOUT_REASON, approver: null })) : [];
    }
    const decision = decisionOf(value as ReceivedSignal<unknown>);
    if (decision !== undefined && pending.delete(decision.id)) {
      yield decision;
    }
  }
}

async function receive(wf: AgentWorkflow, signals: SignalNames, timeout?: Duration): Promise<ReceivedSignal<unknown> | undefined> {
  try {
    return await wf.signalWithSender(signals.approval, { timeout });
  } catch (error) {
    if (isCallboardError(error)) {
      throw error;
    }
    // A value that cannot be decoded is malformed, and must not block the run.
    return { value: undefined, sender: undefined };
  }
}

function decisionOf({ value, sender }: ReceivedSignal<unknown>): Decision | undefined {
  const { id, approved, reason } = Object(value) as Record<string, unknown>;
  if (typeof id !== "string" || typeof approved !== "boolean" || typeof (reason ?? "") !== "string") {
    return undefined;
  }
  return { id, approved, ...(typeof reason === "string" && { reason: reason.slice(0, REASON_LENGTH_MAX) }), approver: sender ?? null };
}
