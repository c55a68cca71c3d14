/**
 * Decodes the frames from a node. Runs are decoded field by field, which is much faster than decoding by schema.
 * tests/frames.test.ts compares the two for every field of the schema.
 */
import { fromBinary } from "@bufbuild/protobuf";
import { BinaryReader } from "@bufbuild/protobuf/wire";

import { NO_VALUE, payload } from "../codec.js";
import type { NodeFrame, Turn, TurnRun } from "../gen/callboard/host/v1/host_pb.js";
import { NodeFrameSchema, StateTokenSchema } from "../gen/callboard/host/v1/host_pb.js";
import { WorkflowExecutionSchema } from "../gen/callboard/host/v1/workflow_pb.js";
import type { ActorId, Payload } from "../gen/callboard/type/v1/type_pb.js";

/** The tag of `NodeFrame.run`: field 3, length-delimited. */
const RUN_TAG = (3 << 3) | 2;

/** Recently decoded names, indexed by a hash. Almost every turn repeats the names of an earlier one. */
const NAMES_MAX = 256;
const NAME_BYTES_MAX = 127;
const names = Array.from({ length: NAMES_MAX }, () => "");

/**
 * Decodes a `ConnectResponse`.
 *
 * @throws Error if the message is malformed.
 */
export function decodeFrames(message: Buffer): NodeFrame["frame"][] {
  return new FrameReader(message).frames();
}

class FrameReader {
  readonly #bytes: Buffer;
  readonly #reader: BinaryReader;
  #tag = 0;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
    this.#reader = new BinaryReader(bytes);
  }

  frames(): NodeFrame["frame"][] {
    const frames: NodeFrame["frame"][] = [];
    while (this.#hasField(this.#bytes.length)) {
      if (this.#field() === 1) {
        frames.push(this.#frame());
      } else {
        this.#skip();
      }
    }
    return frames;
  }

  #frame(): NodeFrame["frame"] {
    const reader = this.#reader;
    const end = this.#end();
    const start = reader.pos;
    if (start < end && reader.uint32() === RUN_TAG && this.#end() === end) {
      return { case: "run", value: this.#run(end) };
    }
    reader.pos = end;
    return fromBinary(NodeFrameSchema, this.#bytes.subarray(start, end)).frame;
  }

  #run(end: number): TurnRun {
    const reader = this.#reader;
    const run: TurnRun = {
      $typeName: "callboard.host.v1.TurnRun",
      actor: undefined,
      activationId: 0n,
      epoch: 0n,
      state: { case: undefined },
      tags: {},
      turns: [],
      clockOffsetMs: 0n,
    };
    while (this.#hasField(end)) {
      switch (this.#field()) {
        case 1: run.actor = this.#actor(); break;
        case 2: run.activationId = reader.uint64() as bigint; break;
        case 3: run.epoch = reader.uint64() as bigint; break;
        case 4: run.state = { case: "stateFull", value: this.#payload() }; break;
        case 5: run.state = { case: "stateToken", value: fromBinary(StateTokenSchema, reader.bytes()) }; break;
        case 6: this.#entry(run.tags); break;
        case 7: run.turns.push(this.#turn()); break;
        case 8: run.clockOffsetMs = reader.uint64() as bigint; break;
        default: this.#skip();
      }
    }
    return run;
  }

  #turn(): Turn {
    const reader = this.#reader;
    const turn: Turn = {
      $typeName: "callboard.host.v1.Turn",
      turnId: 0n,
      action: "",
      payload: undefined,
      requestId: "",
      createdAtMs: 0n,
      attempt: 0,
      timeoutMs: 0,
      caller: undefined,
      metadata: {},
      chain: [],
      revision: 0n,
      readOnly: false,
      windowBytes: 0,
      startWithinMs: 0,
    };
    for (const end = this.#end(); this.#hasField(end); ) {
      switch (this.#field()) {
        case 1: turn.turnId = reader.uint64() as bigint; break;
        case 2: turn.action = this.#name(); break;
        case 3: turn.payload = this.#payload(); break;
        case 4: turn.requestId = reader.string(true); break;
        case 5: turn.createdAtMs = reader.int64() as bigint; break;
        case 6: turn.attempt = reader.uint32(); break;
        case 7: turn.timeoutMs = reader.uint32(); break;
        case 8: turn.caller = this.#actor(); break;
        case 9: this.#entry(turn.metadata); break;
        case 10: turn.chain.push(this.#actor()); break;
        case 11: turn.revision = reader.uint64() as bigint; break;
        case 12: turn.readOnly = reader.bool(); break;
        case 13: turn.windowBytes = reader.uint32(); break;
        case 14: turn.execution = fromBinary(WorkflowExecutionSchema, reader.bytes()); break;
        case 15: turn.startWithinMs = reader.uint32(); break;
        default: this.#skip();
      }
    }
    return turn;
  }

  #actor(): ActorId {
    const id: ActorId = { $typeName: "callboard.type.v1.ActorId", system: "", type: "", key: "" };
    for (const end = this.#end(); this.#hasField(end); ) {
      switch (this.#field()) {
        case 1: id.system = this.#name(); break;
        case 2: id.type = this.#name(); break;
        case 3: id.key = this.#reader.string(true); break;
        default: this.#skip();
      }
    }
    return id;
  }

  #payload(): Payload {
    const value = payload("", "", NO_VALUE.data);
    for (const end = this.#end(); this.#hasField(end); ) {
      switch (this.#field()) {
        case 1: value.contentType = this.#name(); break;
        case 2: value.typeUrl = this.#name(); break;
        case 3: value.data = this.#reader.bytes(); break;
        default: this.#skip();
      }
    }
    return value;
  }

  #entry(map: Record<string, string>): void {
    let key = "";
    let value = "";
    for (const end = this.#end(); this.#hasField(end); ) {
      switch (this.#field()) {
        case 1: key = this.#name(); break;
        case 2: value = this.#reader.string(true); break;
        default: this.#skip();
      }
    }
    if (key === "__proto__") {
      Object.defineProperty(map, key, { value, enumerable: true, configurable: true, writable: true });
    } else {
      map[key] = value;
    }
  }

  /** Reads a string that is likely to recur. */
  #name(): string {
    const bytes = this.#bytes;
    const start = this.#reader.pos + 1;
    const length = bytes[start - 1] ?? Infinity;
    if (length > NAME_BYTES_MAX) {
      return this.#reader.string(true);
    }
    const slot = (length * 31 + (bytes[start] ?? 0) * 7 + (bytes[start + length - 1] ?? 0)) % NAMES_MAX;
    const known = names[slot] as string;
    let isKnown = known.length === length;
    for (let index = 0; isKnown && index < length; index += 1) {
      isKnown = known.charCodeAt(index) === bytes[start + index];
    }
    if (isKnown) {
      this.#reader.pos = start + length;
      return known;
    }
    const name = this.#reader.string(true);
    // The comparison above is valid only for ASCII.
    names[slot] = name.length === length ? name : known;
    return name;
  }

  /** Reads the length of a nested message, and returns the position of its end. */
  #end(): number {
    return this.#reader.uint32() + this.#reader.pos;
  }

  #hasField(end: number): boolean {
    if (this.#reader.pos > end) {
      throw new RangeError("A field extends beyond the end of its message.");
    }
    return this.#reader.pos < end;
  }

  /** Reads a tag, and returns its field number. */
  #field(): number {
    this.#tag = this.#reader.uint32();
    return this.#tag >>> 3;
  }

  #skip(): void {
    this.#reader.skip(this.#tag & 7, this.#tag >>> 3);
  }
}
