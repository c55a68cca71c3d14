/** Converts the requests and responses of a workflow to and from the JSON of docs/http-hosts.md. */
import type { MessageInitShape } from "@bufbuild/protobuf";
import { create } from "@bufbuild/protobuf";

import { NO_VALUE } from "../codec.js";
import type { FlowLimit, StepReport, WorkflowRequest, WorkflowResponse } from "../gen/callboard/host/v1/workflow_pb.js";
import { WorkflowResponseSchema } from "../gen/callboard/host/v1/workflow_pb.js";
import type { ErrorDocument } from "./documents.js";
import { errorFields, fieldPayload, parseError } from "./documents.js";
import { retryEntry } from "./manifest.js";
import { objectText, rawField, valueText } from "./raw-json.js";

/** The proxy's response to a request. */
export interface ResponseDocument {
  readonly repeat?: boolean;
  readonly sequence: number;
  readonly ended_at_ms: number;
  readonly value?: unknown;
  readonly sender?: string | null;
  readonly error?: ErrorDocument;
  readonly error_class?: string;
  readonly idle_check?: { readonly number: number; readonly quick?: boolean };
  readonly attempt?: { readonly number: number; readonly idempotency_key: string; readonly checkpoint?: unknown };
  readonly stop_within_ms?: number;
  readonly undo?: { readonly of: string; readonly name: string; readonly completed: boolean; readonly value?: unknown; readonly idempotency_key?: string };
  readonly timed_out?: boolean;
  readonly winner?: string;
  readonly patched?: boolean;
}

/** Writes a request. For an old proxy, it omits the fields of protocol 1.5. */
export function requestText(frame: WorkflowRequest, isOld: boolean): string {
  const { index, name, hasUndo, shielded, request } = frame;
  const field = String(request.case).replace(/[A-Z]/, (letter) => `_${letter.toLowerCase()}`);
  return objectText({ index, name, has_undo: hasUndo, shielded }, { [field]: contentText(request, frame, isOld) });
}

function contentText({ case: kind, value }: WorkflowRequest["request"], { index, foreignWait }: WorkflowRequest, isOld: boolean): string {
  switch (kind) {
    case "step":
      return objectText(
        { retry: value.retry && retryEntry(value.retry), timeout_ms: Number(value.timeoutMs), limit: value.limit && limitFields(value.limit) },
        isOld ? {} : { arguments: valueText(value.arguments) },
      );
    case "report":
      return reportText(value, isOld);
    case "idle":
      // The first request only waits for a check.
      return objectText(index === 0 ? {} : { number: value, foreign_wait: foreignWait && { ...foreignWait, $typeName: undefined } });
    case "notice":
      return objectText({ ...value, $typeName: undefined });
    case "customStatus":
      return objectText({}, { value: valueText(value) });
    case "sleep":
      return objectText({ duration_ms: Number(value.durationMs), until_ms: Number(value.untilMs) });
    case "signal":
      return objectText({
        signal: value.signal,
        timeout_ms: value.timeoutMs === undefined ? undefined : Number(value.timeoutMs),
        may_follow_loser: isOld ? undefined : value.mayFollowLoser,
      });
    case "call":
    case "tell":
    case "child":
      return objectText({ ...value.target, $typeName: undefined, action: value.action, metadata: value.metadata }, { argument: valueText(value.payload) });
    case "permit":
      return objectText(limitFields(value));
    case "pause":
    case "raceBranch":
      return JSON.stringify(value);
    case "restart":
      return objectText({}, { argument: valueText(value) });
    case "finish":
      return objectText({
        ...(value.outcome.case && { [value.outcome.case]: errorFields(value.outcome.value, value.stackTrace) }),
        error_class: (!isOld && value.errorClass) || undefined,
      });
    default:
      return "{}";
  }
}

export function reportText({ outcome, stackTrace, errorClass }: StepReport, isOld = false): string {
  switch (outcome.case) {
    case "value":
      return objectText({}, { value: valueText(outcome.value) });
    case "error":
      return objectText({ error: errorFields(outcome.value, stackTrace), error_class: (!isOld && errorClass) || undefined });
    case "invalidResult":
      return objectText({ invalid_result: outcome.value });
    default:
      return objectText(isOld ? { unfinished: true } : { running: true });
  }
}

function limitFields({ key, concurrency, rate, periodMs, workflow }: FlowLimit): object {
  return { key, concurrency, rate, period_ms: Number(periodMs), workflow };
}

/** Converts a response. Values are taken from its text, so that numbers stay exact. */
export function responseOf(index: number, text: string, parsed: ResponseDocument): WorkflowResponse {
  const errorClass = parsed.error_class ?? "";
  return create(WorkflowResponseSchema, { index, errorClass, endedAtMs: BigInt(parsed.ended_at_ms), sender: parsed.sender ?? "", response: contentOf(text, parsed) });
}

function contentOf(text: string, parsed: ResponseDocument): NonNullable<MessageInitShape<typeof WorkflowResponseSchema>["response"]> {
  const { attempt, error, undo } = parsed;
  if (undo) {
    const value = fieldPayload(rawField(text, "undo"), undo, "value") ?? NO_VALUE;
    return { case: "undo", value: { of: undo.of, name: undo.name, idempotencyKey: undo.idempotency_key ?? "", ...(undo.completed && { value }) } };
  }
  if (attempt) {
    const checkpoint = fieldPayload(rawField(text, "attempt"), attempt, "checkpoint");
    return { case: "attempt", value: { number: attempt.number, idempotencyKey: attempt.idempotency_key, checkpoint } };
  }
  if (error) return { case: "error", value: parseError(error) };
  if (parsed.timed_out) return { case: "timedOut", value: {} };
  if (parsed.stop_within_ms !== undefined) return { case: "stopWithinMs", value: parsed.stop_within_ms };
  if (parsed.winner !== undefined) return { case: "winner", value: parsed.winner };
  if (parsed.patched !== undefined) return { case: "patched", value: parsed.patched };
  return { case: "value", value: fieldPayload(text, parsed, "value") ?? NO_VALUE };
}
