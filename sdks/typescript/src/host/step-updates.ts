/** Sends the updates of attempts over any of the host's sessions. */
import type { MessageInitShape } from "@bufbuild/protobuf";
import { create } from "@bufbuild/protobuf";

import { Code } from "../errors.js";
import type { StepUpdateResult } from "../gen/callboard/host/v1/workflow_pb.js";
import { StepUpdateResultSchema, StepUpdateSchema } from "../gen/callboard/host/v1/workflow_pb.js";
import { Retry } from "../gen/callboard/type/v1/type_pb.js";
import { encodeFrame } from "./frames.js";

/** Sends a frame on one session. */
export type Push = (frame: Uint8Array) => void;

/** After this time without a result, the next update uses another session. */
const SLOW_MS = 2_000;
/** After this time without a result, the update has failed. */
const RESULT_MAX_MS = 10_000;
const NO_RESULT = create(StepUpdateResultSchema, { error: { code: Code.UNAVAILABLE, reason: "UNAVAILABLE", message: "No node has answered.", retry: Retry.SAFE } });

export class StepUpdates {
  /** The registered sessions. Updates use the first. */
  readonly #sessions = new Set<Push>();
  readonly #pending = new Map<bigint, { readonly session: Push; readonly settle: (result: StepUpdateResult) => void }>();
  #lastId = 0n;

  attach(session: Push): void {
    this.#sessions.add(session);
  }

  /** Removes a session, and fails its updates. */
  detach(session: Push): void {
    this.#sessions.delete(session);
    this.#pending.forEach((pending) => pending.session === session && pending.settle(NO_RESULT));
  }

  /** Returns the result, which has a retryable error if no node answers. */
  async send(fields: MessageInitShape<typeof StepUpdateSchema>): Promise<StepUpdateResult> {
    const [session] = this.#sessions;
    if (session === undefined) {
      return NO_RESULT;
    }
    const id = ++this.#lastId;
    const avoid = (): unknown => this.#sessions.delete(session) && this.#sessions.add(session);
    const timers = [setTimeout(avoid, SLOW_MS), setTimeout(() => this.answer({ ...NO_RESULT, id }), RESULT_MAX_MS)];
    session(encodeFrame({ case: "stepUpdate", value: { ...create(StepUpdateSchema, fields), id } }));
    const result = await new Promise<StepUpdateResult>((settle) => this.#pending.set(id, { session, settle }));
    this.#pending.delete(id);
    timers.forEach(clearTimeout);
    if (result.error !== undefined) {
      avoid();
    }
    return result;
  }

  answer(result: StepUpdateResult): void {
    this.#pending.get(result.id)?.settle(result);
  }
}
