/**
 * Reads the principal of the external call that a turn serves. Nodes pass it in a metadata entry that callers cannot
 * set.
 */
import type { TurnSpec } from "./execution.js";

const ENTRY = "callboard-principal";
/** The principal of callers without credentials, on a node that admits them. */
const ANONYMOUS = "anonymous";

/** Splits a turn's metadata into the principal and the remaining entries. */
export function principalOf(metadata: TurnSpec["metadata"]): Pick<TurnSpec, "principal" | "metadata"> {
  if (!(ENTRY in metadata)) {
    return { principal: undefined, metadata };
  }
  const { [ENTRY]: name, ...others } = metadata;
  return { principal: name === ANONYMOUS ? undefined : name || undefined, metadata: others };
}
