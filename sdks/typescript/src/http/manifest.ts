/** Writes the manifest, in which an endpoint declares its actor types. */
import type { ActionDefinition, ActorTypeDefinition, RetryPolicy, ToolOptions, WorkflowDefinition } from "../gen/callboard/type/v1/type_pb.js";
import { Deliver, Durability, Kind } from "../gen/callboard/type/v1/type_pb.js";

const KINDS: Record<number, string> = { [Kind.UNNAMED]: "keyed", [Kind.NAMED]: "named", [Kind.POOLED]: "pooled" };
const DELIVERS: Record<number, string> = { [Deliver.ACTIVE]: "active", [Deliver.EVERY]: "every" };
const DURABILITIES: Record<number, string> = {
  [Durability.DURABLE]: "durable",
  [Durability.SNAPSHOT]: "snapshot",
  [Durability.VOLATILE]: "volatile",
};

/**
 * Returns the manifest as JSON.
 *
 * @throws TypeError if a type uses protobuf or has a streaming action.
 */
export function manifestText(types: readonly ActorTypeDefinition[], version: string | undefined): string {
  types.forEach(checkSupported);
  return JSON.stringify({ version, types: types.map(typeEntry) }, (_name, value: unknown) => (typeof value === "bigint" ? Number(value) : value));
}

function checkSupported({ name, stateType, actions }: ActorTypeDefinition): void {
  // ProtoJSON is no substitute: the stored states are binary, and their unknown fields would be lost.
  if (stateType || actions.some(({ inputType, outputType }) => inputType || outputType)) {
    throw new TypeError(`Actor "${name}" uses protobuf, but an HTTP host supports only JSON. Run it with serve().`);
  }
  const stream = actions.find(({ streaming }) => streaming);
  if (stream !== undefined) {
    throw new TypeError(`Actor "${name}" has the streaming action "${stream.name}", but an HTTP host cannot stream. Run it with serve().`);
  }
}

function typeEntry(type: ActorTypeDefinition): object {
  const { name, stream, workflow, callHistory } = type;
  if (stream !== undefined) {
    return { name, shards: type.shards, stream: { retention_ms: stream.retentionMs } };
  }
  return {
    name,
    ...(workflow ? { workflow: workflowEntry(name, workflow) } : actorFields(type)),
    call_history: callHistory && { max_age_ms: callHistory.maxAgeMs, payloads: callHistory.payloads },
  };
}

function actorFields(type: ActorTypeDefinition): object {
  return {
    kind: KINDS[type.kind],
    durability: DURABILITIES[type.durability],
    actions: type.actions.map(actionEntry),
    state_version: type.stateVersion,
    state_schema: parseSchema(type.stateJsonSchema),
    timers: type.timers.map(({ action, intervalMs }) => ({ action, interval_ms: intervalMs })),
    subscriptions: type.subscriptions.map(({ channel, action, deliver }) => ({ channel, action, deliver: DELIVERS[deliver] })),
    idle_timeout_ms: type.idleTimeoutMs,
    turn_timeout_ms: type.turnTimeoutMs,
    snapshot_interval_ms: type.snapshotIntervalMs,
    outcomes_ms: type.outcomesMs,
    history_revisions: type.historyRevisions,
    history_age_ms: type.historyAgeMs,
    mailbox_limit: type.mailboxLimit,
    shards: type.shards,
    pool_min: type.poolMin,
    pool_max: type.poolMax,
    speculation_off: type.speculationOff,
    ...declarationFields(type),
  };
}

/** Omits empty fields, which an older proxy would reject. */
function declarationFields({ indexes, queries, sources, log }: ActorTypeDefinition): object {
  const list = <T>(items: T[], entry: (item: T) => object): object[] | undefined => (items.length > 0 ? items.map(entry) : undefined);
  return {
    indexes: list(indexes, ({ name, fields }) => ({ name, fields })),
    queries: list(queries, ({ name, sql, tool }) => ({ name, sql, tool: toolEntry(tool) })),
    sources: list(sources, ({ type, action, key, fields, sourceActions, stateOnly }) => ({
      type,
      action,
      key,
      fields,
      source_actions: sourceActions,
      state_only: stateOnly,
    })),
    log: log && { max_entries: log.maxEntries, max_age_ms: log.maxAgeMs, internal: log.internal },
  };
}

function actionEntry({ retry, ...action }: ActionDefinition): object {
  return {
    name: action.name,
    read_only: action.readOnly,
    internal: action.internal,
    speculation_off: action.speculationOff,
    turn_timeout_ms: action.turnTimeoutMs,
    retry: retry && retryEntry(retry),
    argument_schema: parseSchema(action.inputJsonSchema),
    reply_schema: parseSchema(action.outputJsonSchema),
    tool: toolEntry(action.tool),
  };
}

function toolEntry(tool: ToolOptions | undefined): object | undefined {
  return tool && { name: tool.name, description: tool.description, key: tool.key };
}

/** Converts a retry policy to its document. */
export function retryEntry({ attemptsMax, pauseMs, pauseMaxMs, reasons }: RetryPolicy): object {
  return { attempts_max: attemptsMax, pause_ms: Number(pauseMs), pause_max_ms: Number(pauseMaxMs), reasons };
}

function workflowEntry(type: string, declared: WorkflowDefinition): object {
  if (declared.outputType || [declared, ...declared.signals].some(({ inputType }) => inputType)) {
    throw new TypeError(`The workflow "${type}" uses protobuf, but an HTTP host supports only JSON. Run it with serve().`);
  }
  return {
    retention_ms: declared.retentionMs,
    input_schema: parseSchema(declared.inputJsonSchema),
    result_schema: parseSchema(declared.outputJsonSchema),
    signals: declared.signals.map(({ name, inputJsonSchema }) => ({ name, schema: parseSchema(inputJsonSchema) })),
    tool: toolEntry(declared.tool),
  };
}

function parseSchema(text: string): unknown {
  return text === "" ? undefined : JSON.parse(text);
}
