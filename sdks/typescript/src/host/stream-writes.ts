/** Sends the stream writes of a session's turns as nested calls, and matches their results. */
import { JSON_TYPE, payload } from "../codec.js";
import { jsonAction } from "../definition.js";
import type { Payload } from "../gen/callboard/type/v1/type_pb.js";
import type { StreamWrite } from "../streams/writer.js";
import type { CallOutcome } from "../turn/calls.js";
import * as frames from "./frames.js";

/** Writes are numbered separately, because their number differs between attempts. */
export const FIRST_WRITE_INDEX = 2 ** 31;
const WRITE = jsonAction("write");

/** Encodes the argument of a stream's action `write`. */
export function writePayload({ target: _, values, ...fields }: StreamWrite): Payload {
  return payload(JSON_TYPE, "", Buffer.from(`${JSON.stringify(fields).slice(0, -1)},"values":${values}}`));
}

export class StreamWrites {
  readonly #push: (frame: Uint8Array) => void;
  readonly #turns = new Map<bigint, { next: number; readonly pending: Map<number, (outcome: CallOutcome) => void> }>();

  constructor(push: (frame: Uint8Array) => void) {
    this.#push = push;
  }

  /** The promise never settles if the turn ends first. */
  send(turnId: bigint, write: StreamWrite): Promise<CallOutcome> {
    const turn = this.#turns.get(turnId) ?? { next: FIRST_WRITE_INDEX, pending: new Map() };
    const index = turn.next++;
    this.#turns.set(turnId, turn);
    this.#push(frames.turnCall(turnId, { index, target: write.target, action: WRITE, argument: undefined, payload: writePayload(write), timeoutMs: 0, metadata: {}, requestId: "" }));
    return new Promise((resolve) => turn.pending.set(index, resolve));
  }

  settle(turnId: bigint, index: number, outcome: CallOutcome): void {
    const pending = this.#turns.get(turnId)?.pending;
    pending?.get(index)?.(outcome);
    pending?.delete(index);
  }

  /** Forgets a turn that has ended. */
  forget(turnId: bigint): void {
    this.#turns.delete(turnId);
  }
}
