/**
 * Checks for features that need protocol 1.1 or later. An older node would silently ignore their fields, so the host
 * reports an error instead.
 */
import { getOption } from "@bufbuild/protobuf";

import type { ActorDef } from "../definition.js";
import { CallboardError, Code, errorToWire } from "../errors.js";
import { actor as actorOption, workflow as workflowOption } from "../gen/callboard/options/v1/options_pb.js";
import type { ActorTypeDefinition } from "../gen/callboard/type/v1/type_pb.js";
import type { TurnCompletion } from "../turn/execution.js";

/** The minor version that added internal actions and named timers. */
const MINOR_NEEDED = 1;
/** The minor version that added indexes, queries, projections and logs. */
const QUERIES_MINOR = 2;
/** The minor version that added workflows. */
const WORKFLOWS_MINOR = 3;
/** The minor version that added stream types and call history. It also added tools, which an older node may ignore. */
const STREAMS_MINOR = 4;

/** Returns an error if the node lacks a feature that the types need. */
export function unsupportedFeature(
  types: readonly ActorTypeDefinition[],
  defs: readonly ActorDef[],
  workflows: readonly ActorDef[],
  nodeMinor: number,
): CallboardError | undefined {
  return (
    unsupportedTypes(types, nodeMinor) ??
    unsupportedDeclarations(defs, nodeMinor) ??
    unsupportedWorkflows(workflows, nodeMinor) ??
    unsupportedStreamsOrHistory(types, [...defs, ...workflows], nodeMinor)
  );
}

/** Returns an error if the node would take a stream type for an actor type, or would not record a call history. */
function unsupportedStreamsOrHistory(types: readonly ActorTypeDefinition[], defs: readonly ActorDef[], nodeMinor: number): CallboardError | undefined {
  const inProtos = defs
    .filter(({ service }) => service && (getOption(service, actorOption).callHistory ?? getOption(service, workflowOption).callHistory))
    .map(({ type }) => type);
  const names = types.filter(({ name, stream, callHistory }) => stream || callHistory || inProtos.includes(name)).map(({ name }) => name);
  return nodeMinor >= STREAMS_MINOR || names.length === 0 ? undefined : tooOld(`stream types or call history (${names.join(", ")}). Nothing was registered`);
}

/** Returns an error if there are workflows and the node would take them for actor types without actions. */
export function unsupportedWorkflows(defs: readonly ActorDef[], nodeMinor: number): CallboardError | undefined {
  const names = nodeMinor >= WORKFLOWS_MINOR ? [] : defs.map(({ type }) => type);
  return names.length === 0 ? undefined : tooOld(`workflows (${names.join(", ")}). Nothing was registered`);
}

/** Returns an error if the types have internal actions and the node is too old to enforce them, otherwise undefined. */
export function unsupportedTypes(types: readonly ActorTypeDefinition[], nodeMinor: number): CallboardError | undefined {
  const names = types.flatMap((type) => type.actions.filter(({ internal }) => internal).map(({ name }) => `${type.name}.${name}`));
  return nodeMinor >= MINOR_NEEDED || names.length === 0
    ? undefined
    : tooOld(`internal actions (${names.join(", ")}), and would let any caller run them. Nothing was registered`);
}

/** Returns an error if the types declare indexes, queries, sources or a log, and the node would ignore them. */
export function unsupportedDeclarations(defs: readonly ActorDef[], nodeMinor: number): CallboardError | undefined {
  const names = nodeMinor >= QUERIES_MINOR ? [] : defs.filter(hasDeclarations).map(({ type }) => type);
  return names.length === 0 ? undefined : tooOld(`indexes, queries, projections or logs (${names.join(", ")}). Nothing was registered`);
}

function hasDeclarations({ settings = {}, service, actions }: ActorDef): boolean {
  const inProto = service && getOption(service, actorOption);
  const queryMethods = service?.methods.filter(({ name }) => !Object.values(actions).some((action) => action.name === name));
  const collections = [settings.indexes, settings.queries, settings.sources, inProto?.indexes, inProto?.sources, queryMethods];
  return (settings.log ?? inProto?.log) !== undefined || collections.some((items) => Object.keys(items ?? {}).length > 0);
}

/** Returns the turn's result, or an error result if it has named timers or log entries that the node would ignore. */
export function supportedEnd(end: TurnCompletion, nodeMinor: number): TurnCompletion {
  if (nodeMinor < MINOR_NEEDED && end.workflow?.timers.length) {
    return discarded("named timers");
  }
  return nodeMinor < QUERIES_MINOR && end.workflow?.log.length ? discarded("logs") : end;
}

function discarded(feature: string): TurnCompletion {
  return { outcome: { case: "error", value: errorToWire(tooOld(`${feature}. The turn was discarded`), false) } };
}

function tooOld(what: string): CallboardError {
  return new CallboardError(Code.FAILED_PRECONDITION, "PROTOCOL_VERSION", `The node does not support ${what}; upgrade the node.`);
}
