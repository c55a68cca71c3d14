/** Builds the turns that a fake node sends, and reads their results. */
import assert from "node:assert/strict";

import { create } from "@bufbuild/protobuf";

import { payload } from "#sdk/codec";
import type { NodeFrame, TurnResult } from "#sdk/gen/callboard/host/v1/host_pb";
import { TurnRunSchema } from "#sdk/gen/callboard/host/v1/host_pb";
import type { Payload } from "#sdk/gen/callboard/type/v1/type_pb";

/** A JSON payload. */
export function json(value: unknown): Payload {
  return payload("application/json", "", Buffer.from(JSON.stringify(value)));
}

/** The description of one turn for `runOf`. */
export type TurnRequest = readonly [id: bigint, action: string, argument?: unknown, timeoutMs?: number];

/** Builds a run of turns for one actor, with an optional state. */
export function runOf(type: string, key: string, turns: readonly TurnRequest[], state?: Payload): NodeFrame["frame"] {
  const value = create(TurnRunSchema, {
    actor: { system: "default", type, key },
    activationId: 1n,
    epoch: 1n,
    ...(state && { state: { case: "stateFull", value: state } }),
    turns: turns.map(([turnId, action, argument, timeoutMs = 600_000]) => ({
      turnId,
      action,
      ...(argument !== undefined && { payload: json(argument) }),
      requestId: `request-${turnId}`,
      attempt: 1,
      timeoutMs,
      revision: turnId,
    })),
  });
  return { case: "run", value };
}

/** Returns a turn's reply. */
export function reply(result: TurnResult): unknown {
  assert.equal(result.outcome.case, "reply", JSON.stringify(result.outcome.value, String));
  const text = Buffer.from((result.outcome.value as Payload).data).toString();
  return text === "" ? undefined : JSON.parse(text);
}

/** Returns the reason why a turn failed. */
export function reason(result: TurnResult): string {
  assert.equal(result.outcome.case, "error");
  return (result.outcome.value as { reason: string }).reason;
}
