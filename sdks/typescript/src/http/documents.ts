/** Converts between the documents of the HTTP host protocol (docs/http-hosts.md) and the SDK's turn types. */
import { create } from "@bufbuild/protobuf";

import { JSON_TYPE, payload } from "../codec.js";
import type { CallError, Payload } from "../gen/callboard/type/v1/type_pb.js";
import { CallErrorSchema, Retry } from "../gen/callboard/type/v1/type_pb.js";
import type { ActorAddress } from "../invoker.js";
import { withVersion } from "../state.js";
import type { StreamWrite } from "../streams/writer.js";
import type { CallOutcome, CallRequest } from "../turn/calls.js";
import type { ActorImage, Execution, TurnCompletion, TurnSpec } from "../turn/execution.js";
import type { EffectOut, TurnWorkflow } from "../turn/outputs.js";
import { principalOf } from "../turn/principal.js";
import { objectText, rawField, valueText } from "./raw-json.js";

interface TurnDocument {
  readonly actor: ActorAddress;
  readonly action: string;
  readonly argument?: unknown;
  readonly state?: unknown;
  readonly state_version: number;
  readonly tags: Record<string, string>;
  readonly metadata: Record<string, string>;
  readonly caller: ActorAddress | null;
  readonly read_only: boolean;
  readonly request_id: string;
  readonly attempt: number;
  readonly created_at_ms: number;
  readonly timeout_ms: number;
  readonly clock_offset_ms: number;
  readonly epoch: number;
  readonly revision: number;
  readonly callback_url: string;
  readonly execution?: { readonly value_bytes_max: number; readonly protocol_minor?: number };
}

export interface ErrorDocument extends Pick<CallError, "code" | "reason" | "message" | "metadata"> {
  readonly kind: "declared" | "exception" | "platform";
  readonly retry: boolean;
  readonly retry_after_ms: number;
  readonly details: readonly { type_url: string; value: string }[];
}

/** A turn that the proxy has sent. */
export interface TurnRequest {
  readonly spec: TurnSpec;
  readonly image: ActorImage;
  readonly callbackUrl: string;
  /** The proxy's version of the workflow protocol. */
  readonly protocolMinor: number;
  /** The size limit of a value, if the turn executes a workflow. */
  readonly valueBytesMax: number | undefined;
}

/** Parses a turn. Throws if the text is not one. */
export function parseTurn(text: string): TurnRequest {
  const turn = JSON.parse(text) as TurnDocument | null;
  if (typeof turn?.actor?.type !== "string" || typeof turn.action !== "string") {
    throw new TypeError("it has no actor or no action");
  }
  const exact = (name: "epoch" | "revision"): bigint => BigInt(Number.isSafeInteger(turn[name]) ? turn[name] : rawField(text, name));
  const { principal, metadata } = principalOf(turn.metadata);
  const spec: TurnSpec = {
    turnId: 0n,
    actor: turn.actor,
    action: turn.action,
    argument: fieldPayload(text, turn, "argument"),
    requestId: turn.request_id,
    createdAtMs: turn.created_at_ms,
    attempt: turn.attempt,
    timeoutMs: turn.timeout_ms,
    caller: turn.caller ?? undefined,
    principal,
    metadata,
    epoch: exact("epoch"),
    revision: exact("revision"),
    readOnly: turn.read_only,
    windowBytes: 0,
    clockOffsetMs: turn.clock_offset_ms,
  };
  const state = fieldPayload(text, turn, "state", turn.state_version);
  const protocolMinor = turn.execution?.protocol_minor ?? 0;
  return { spec, protocolMinor, image: { state, tags: turn.tags }, callbackUrl: turn.callback_url, valueBytesMax: turn.execution?.value_bytes_max };
}

/** Returns a field of a document as a payload, or undefined if it is absent. */
export function fieldPayload<T>(text: string, parsed: T, name: keyof T & string, version = 0): Payload | undefined {
  return parsed[name] === undefined ? undefined : payload(withVersion(JSON_TYPE, version), "", Buffer.from(rawField(text, name)));
}

/**
 * Writes the result of a successful turn.
 *
 * @throws TypeError if the protocol cannot carry one of its values.
 */
export function resultText({ binding, replyMetadata }: Execution, reply: Payload | undefined, end: TurnCompletion): string {
  const { state, tags, workflow } = end;
  const fields = { reply_metadata: replyMetadata, tags, state_version: state && (binding.def.settings?.stateVersion ?? 0) };
  const values = { reply: valueText(reply), state: valueText(state) };
  return objectText(fields, workflow === undefined ? values : { ...values, ...workflowFields(workflow) });
}

function workflowFields({ effects, broadcasts, timers, log, next, ...flags }: TurnWorkflow): Record<string, string> {
  const list = <T>(items: readonly T[], write: (item: T) => string): string => `[${items.map(write).join(",")}]`;
  return {
    tells: list(effects, (effect) => effectText(targetFields(effect.target), effect)),
    broadcasts: list(broadcasts, ({ channel, metadata, payload: message }) => objectText({ channel, metadata }, { message: valueText(message) })),
    timers: list(timers, ({ name, call }) => (call === undefined ? objectText({ name, cancel: true }) : effectText({ name }, call))),
    // An older proxy rejects this field, even if it is empty.
    ...(log.length > 0 && { log: list(log, (entry) => valueText(entry.payload) ?? "null") }),
    ...(next && { [next.kind]: objectText({ ...targetFields(next.target), action: next.action.name }) }),
    checkpoint: String(flags.checkpoint),
    deactivate: String(flags.deactivate),
    delete: String(flags.delete),
  };
}

function effectText(fields: object, { action, delayMs, dueAtMs, metadata, payload: argument }: EffectOut): string {
  return objectText({ ...fields, action: action.name, delay_ms: delayMs, due_at_ms: dueAtMs, metadata }, { argument: valueText(argument) });
}

/** Copies only the address, because the proxy rejects unknown fields. */
function targetFields({ system, type, key }: ActorAddress): object {
  return { system, type, key };
}

/** Writes the result of a failed turn. */
export function errorText(error: CallError, stackTrace?: string, replyMetadata?: Record<string, string>): string {
  return objectText({ error: errorFields(error, stackTrace), reply_metadata: replyMetadata });
}

/** Converts an error to its document. */
export function errorFields(error: CallError, stackTrace: string | undefined): object {
  const { code, reason, message, metadata } = error;
  const kind = error.crashed ? "exception" : error.fromActor ? "declared" : "platform";
  const details = error.details.map(({ typeUrl, value }) => ({ type_url: typeUrl, value: Buffer.from(value).toString("base64") }));
  const retry = error.retry === Retry.SAFE;
  const fields: ErrorDocument = { kind, code, reason, message, metadata, details, retry, retry_after_ms: error.retryAfterMs };
  return { ...fields, stack_trace: stackTrace };
}

/**
 * Writes a nested call.
 *
 * @throws TypeError if its argument is not JSON.
 */
export function callText({ index, target, action, timeoutMs, metadata, requestId, payload: argument }: CallRequest): string {
  const fields = { index, ...targetFields(target), action: action.name, timeout_ms: timeoutMs, metadata, request_id: requestId };
  return objectText(fields, { argument: valueText(argument) });
}

/** Writes a batch for a resumable stream. */
export function streamWriteText({ target: { type, key }, values, ...fields }: StreamWrite): string {
  return objectText({ type, key, ...fields }, { values });
}

/** Parses the response to a nested call. Throws if the text is another document, such as the error of a load balancer. */
export function parseCallResult(text: string): CallOutcome {
  const result = JSON.parse(text) as { reply?: unknown; error?: ErrorDocument };
  if (result.error?.kind === undefined) {
    if (!("reply" in result) && Object.keys(result).length > 0) {
      throw new TypeError("it has neither a reply nor an error");
    }
    return { case: "reply", value: fieldPayload(text, result, "reply") };
  }
  return { case: "error", value: parseError(result.error) };
}

/** Converts a document to an error. */
export function parseError({ kind, retry, retry_after_ms: retryAfterMs, ...fields }: ErrorDocument): CallError {
  const details = fields.details.map(({ type_url: typeUrl, value }) => ({ typeUrl, value: Buffer.from(value, "base64") }));
  const origin = { fromActor: kind !== "platform", crashed: kind === "exception" };
  // The protocol has one retry flag. After a platform error, the call may have been applied.
  const advice = origin.fromActor ? Retry.SAFE : Retry.SAME_ID;
  return create(CallErrorSchema, { ...fields, ...origin, details, retry: retry ? advice : Retry.NEVER, retryAfterMs });
}
