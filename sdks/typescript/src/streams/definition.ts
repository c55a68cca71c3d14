/** Defines stream types. The node runs their actions (docs/stream-protocol.md). */
import { create } from "@bufbuild/protobuf";

import { keyOf } from "../address.js";
import { millis } from "../binding.js";
import { jsonAction } from "../definition.js";
import type { Call } from "../describe.js";
import type { Duration } from "../duration.js";
import type { ActorTypeDefinition } from "../gen/callboard/type/v1/type_pb.js";
import { ActorTypeDefinitionSchema } from "../gen/callboard/type/v1/type_pb.js";
import type { ActorAddress } from "../invoker.js";

/** The settings of a stream type. */
export interface StreamSpec {
  /** The type's name, which no actor type or workflow may have. */
  readonly type: string;
  /** How long a stream is kept after it has ended: at least a minute. Default 1 day. */
  readonly retention?: Duration;
  /** The number of shards, which cannot change once the type is registered. Default 64. */
  readonly shards?: number;
}

/** A type whose keys name resumable streams of plain JSON values. */
export interface StreamType<Value = unknown> extends StreamSpec {
  /** Carries the type of the values for the compiler. Never set at run time. */
  readonly value?: Value;
}

/** Defines a stream type: `defineStream<string>({ type: "Reply" })`. Pass it to `serve` in `streams`. */
export function defineStream<Value = unknown>(spec: StreamSpec): StreamType<Value> {
  return { ...spec };
}

const END = jsonAction<{ readonly error?: string }>("end");

/** @throws CallboardError INVALID_ACTOR_KEY if the key is missing. @internal */
export function streamAddress({ type }: StreamType, key: string, system = ""): ActorAddress {
  return { system, type, key: keyOf({ type, settings: {} }, key, true) };
}

/** Describes the call that ends a stream. @internal */
export function endCall(type: StreamType, key: string, error?: string): Call {
  return { target: streamAddress(type, key), action: END, argument: error === undefined ? {} : { error } };
}

/** Builds the type definition that a host registers. @internal */
export function streamDefinitionOf({ type, retention, shards = 0 }: StreamType): ActorTypeDefinition {
  return create(ActorTypeDefinitionSchema, { name: type, shards, stream: { retentionMs: millis(retention) } });
}
