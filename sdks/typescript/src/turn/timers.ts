/**
 * Validates named timers. The checks run as soon as an action sets or cancels a timer, so that the stack trace of an
 * error points to that line.
 */
import { addressText } from "../address.js";
import type { Binding } from "../binding.js";
import type { Call } from "../describe.js";
import { CallboardError, Code } from "../errors.js";
import type { ActorAddress } from "../invoker.js";

/** The metadata entry with the name of the timer that made a call. */
export const TIMER_ENTRY = "callboard-timer";

const NAME_BYTES_MAX = 128;

/**
 * Checks a change of a timer.
 *
 * @param call The call that the timer makes, or undefined if the timer is cancelled.
 * @throws CallboardError INVALID_ARGUMENT if the actor cannot have this timer.
 */
export function checkTimer(binding: Binding, self: ActorAddress, name: string, call: Call | undefined): void {
  const problem = nameProblem(name) ?? typeProblem(binding) ?? (call && callProblem(binding, self, call));
  if (problem !== undefined) {
    const message = `Timer ${JSON.stringify(name)} cannot be ${call === undefined ? "cancelled" : "set"}: ${problem}.`;
    throw new CallboardError(Code.INVALID_ARGUMENT, "INVALID_ARGUMENT", message);
  }
}

/** Returns true if an address refers to the actor itself. Its system and key may be empty. */
export function isSelf({ system, type, key }: ActorAddress, self: ActorAddress): boolean {
  return (system || self.system) === self.system && type === self.type && (key || type) === self.key;
}

function nameProblem(name: unknown): string | undefined {
  // Reject lone surrogates too. UTF-8 cannot encode them, so two different names could get the same bytes.
  const isValid = typeof name === "string" && /^[^\p{Cc}\p{Cs}]+$/u.test(name) && Buffer.byteLength(name) <= NAME_BYTES_MAX;
  return isValid ? undefined : `the name must be a string of 1 to ${NAME_BYTES_MAX} bytes without control characters`;
}

function typeProblem({ def: { type, settings = {} } }: Binding): string | undefined {
  const durability = settings.pooled === undefined ? (settings.durability ?? "durable") : "pooled";
  return durability === "durable"
    ? undefined
    : `only durable types have named timers, and "${type}" is ${durability}. Use ctx.tell with a delay`;
}

function callProblem(binding: Binding, self: ActorAddress, { target, action }: Call): string | undefined {
  if (!isSelf(target, self)) {
    return `a timer can call only its own actor, ${addressText(self)}, not ${addressText(target)}. Use ctx.tell with a delay`;
  }
  const own = binding.actions.get(action.name)?.def;
  if (own === undefined) {
    return `type "${self.type}" has no action "${action.name}"`;
  }
  return own.readOnly ? `its action "${action.name}" is read-only` : undefined;
}
