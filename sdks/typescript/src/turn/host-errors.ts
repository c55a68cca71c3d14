/** Errors that the host itself generates for a turn. */
import { CallboardError, Code, errorToWire } from "../errors.js";
import type { AbortCause, TurnCompletion, TurnSpec } from "./execution.js";

/** Returns the error for an aborted turn's signal and pending calls. */
export function abortError(cause: AbortCause): CallboardError {
  switch (cause) {
    case "cancelled":
      return new CallboardError(Code.CANCELLED, "CANCELLED", "The turn was cancelled.");
    case "timeout":
      return new CallboardError(
        Code.DEADLINE_EXCEEDED,
        "DEADLINE_EXCEEDED",
        "The turn exceeded its timeout. State and tags are unchanged; make it shorter or raise its timeout.",
      );
    case "detached":
      return new CallboardError(
        Code.ABORTED,
        "TURN_ENDED",
        "This turn has ended, so its context cannot be used. Await all work before the action returns.",
      );
  }
}

/** Builds the result of a turn that the host rejects without running the action. */
export function refused(error: CallboardError): TurnCompletion {
  return { outcome: { case: "error", value: errorToWire(error, false) } };
}

/** Builds the error for an action that this host does not have. */
export function unknownAction(spec: TurnSpec): CallboardError {
  return new CallboardError(
    Code.NOT_FOUND,
    "UNKNOWN_ACTION",
    `Actors of type "${spec.actor.type}" have no action "${spec.action}" on this host. Nothing was run.`,
  );
}
