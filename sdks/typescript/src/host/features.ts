/**
 * Checks for features that need protocol 1.1. An older node would silently ignore their fields, so the host reports an
 * error instead.
 */
import { CallboardError, Code, errorToWire } from "../errors.js";
import type { ActorTypeDefinition } from "../gen/callboard/type/v1/type_pb.js";
import type { TurnCompletion } from "../turn/execution.js";

/** The minor version that added internal actions and named timers. */
const MINOR_NEEDED = 1;

/** Returns an error if the types have internal actions and the node is too old to enforce them, otherwise undefined. */
export function unsupportedTypes(types: readonly ActorTypeDefinition[], nodeMinor: number): CallboardError | undefined {
  const names = types.flatMap((type) => type.actions.filter(({ internal }) => internal).map(({ name }) => `${type.name}.${name}`));
  return nodeMinor >= MINOR_NEEDED || names.length === 0
    ? undefined
    : tooOld(`internal actions (${names.join(", ")}), and would let any caller run them. Nothing was registered`);
}

/**
 * Returns the turn's result, or an error result if the turn changes named timers and the node is too old to support
 * them.
 */
export function supportedEnd(end: TurnCompletion, nodeMinor: number): TurnCompletion {
  return nodeMinor >= MINOR_NEEDED || !end.workflow?.timers.length
    ? end
    : { outcome: { case: "error", value: errorToWire(tooOld("named timers. The turn was discarded"), false) } };
}

function tooOld(what: string): CallboardError {
  return new CallboardError(Code.FAILED_PRECONDITION, "PROTOCOL_VERSION", `The node does not support ${what}; upgrade the node.`);
}
