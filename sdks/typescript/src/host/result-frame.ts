/**
 * Encodes the result of a turn field by field, which is much faster than building a message and encoding it by schema.
 * tests/frames.test.ts checks the field numbers against the schema.
 */
import { toBinary } from "@bufbuild/protobuf";

import { NO_VALUE } from "../codec.js";
import type { Payload } from "../gen/callboard/type/v1/type_pb.js";
import { CallErrorSchema } from "../gen/callboard/type/v1/type_pb.js";
import type { ActorAddress } from "../invoker.js";
import type { TurnCompletion } from "../turn/execution.js";
import type { EffectOut, TurnWorkflow } from "../turn/outputs.js";
import { FieldWriter } from "../wire/field-writer.js";

type Entries = Readonly<Record<string, string>>;

const writer = new FieldWriter();

/** Encodes a `ConnectRequest` with one `TurnResult`. */
export function result(turnId: bigint, end: TurnCompletion, replyMetadata?: Entries): Uint8Array {
  const out = writer.start();
  out.begin(1); // ConnectRequest.frames
  out.begin(3); // HostFrame.result
  out.integer(1, turnId);
  const { outcome } = end;
  if (outcome.case === "reply") {
    writePayload(out, 2, outcome.value ?? NO_VALUE);
  } else if (outcome.case === "error") {
    out.bytes(3, toBinary(CallErrorSchema, outcome.value));
  } else {
    out.begin(4).end();
  }
  writePayload(out, 5, end.state);
  if (end.tags !== undefined) {
    writeEntries(out.begin(6), 1, end.tags);
    out.end();
  }
  if (end.workflow !== undefined) {
    writeWorkflow(out.begin(7), end.workflow);
    out.end();
  }
  if (replyMetadata !== undefined) {
    writeEntries(out, 8, replyMetadata);
  }
  writeString(out, 9, end.stackTrace);
  return out.end().end().finish();
}

function writeWorkflow(out: FieldWriter, workflow: TurnWorkflow): void {
  for (const effect of workflow.effects) {
    writeActor(out.begin(1), 1, effect.target);
    writeCall(out, effect);
    out.end();
  }
  for (const { channel, payload, metadata } of workflow.broadcasts) {
    writeString(out.begin(2), 1, channel);
    writePayload(out, 2, payload);
    writeEntries(out, 3, metadata);
    out.end();
  }
  const { next } = workflow;
  if (next !== undefined) {
    writeActor(out.begin(next.kind === "pipe" ? 3 : 4), 1, next.target);
    writeString(out, 2, next.action.name);
    out.end();
  }
  writeInteger(out, 5, Number(workflow.checkpoint));
  writeInteger(out, 6, Number(workflow.deactivate));
  writeInteger(out, 7, Number(workflow.delete));
  for (const { name, call } of workflow.timers) {
    writeString(out.begin(8), 1, name);
    if (call !== undefined) {
      writeCall(out.begin(2), call);
      out.end();
    }
    out.end();
  }
  for (const { payload } of workflow.log) {
    writePayload(out, 9, payload);
  }
}

/** Writes the fields of an `Effect` other than its target. */
function writeCall(out: FieldWriter, call: EffectOut): void {
  writeString(out, 2, call.action.name);
  writePayload(out, 3, call.payload);
  writeInteger(out, 4, call.delayMs);
  writeInteger(out, 5, call.dueAtMs);
  writeEntries(out, 6, call.metadata);
}

function writeActor(out: FieldWriter, field: number, { system, type, key }: ActorAddress): void {
  writeString(out.begin(field), 1, system);
  writeString(out, 2, type);
  writeString(out, 3, key);
  out.end();
}

export function writePayload(out: FieldWriter, field: number, payload: Payload | undefined): void {
  if (payload !== undefined) {
    writeString(out.begin(field), 1, payload.contentType);
    writeString(out, 2, payload.typeUrl);
    if (payload.data.length > 0) {
      out.bytes(3, payload.data);
    }
    out.end();
  }
}

function writeEntries(out: FieldWriter, field: number, entries: Entries): void {
  for (const key of Object.keys(entries)) {
    out.begin(field).string(1, key).string(2, entries[key] as string).end();
  }
}

export function writeString(out: FieldWriter, field: number, value = ""): void {
  if (value !== "") {
    // JavaScript callers can pass any value as a name.
    out.string(field, String(value));
  }
}

export function writeInteger(out: FieldWriter, field: number, value: number): void {
  if (value !== 0) {
    out.integer(field, BigInt(value));
  }
}
