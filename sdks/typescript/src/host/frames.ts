/**
 * Converts between host protocol messages and the SDK's turn types: encodes outgoing frames and decodes incoming turns.
 */
import { create, toBinary } from "@bufbuild/protobuf";

import type { ActorTypeDefinition, CallError, Payload } from "../gen/callboard/type/v1/type_pb.js";
import type { HostFrame, Limits, Turn, TurnRun } from "../gen/callboard/host/v1/host_pb.js";
import { ConnectRequestSchema, HostFrameSchema, TurnCallSchema } from "../gen/callboard/host/v1/host_pb.js";
import { addressToId, idToAddress } from "../address.js";
import { payload } from "../codec.js";
import { CallboardError, Code, errorToWire } from "../errors.js";
import type { ActorAddress } from "../invoker.js";
import type { CallRequest } from "../turn/calls.js";
import type { TurnCompletion, TurnSpec } from "../turn/execution.js";
import { principalOf } from "../turn/principal.js";
import type { MessageOut } from "../turn/stream.js";
import { PROTOCOL, SDK_NAME, SDK_VERSION } from "../version.js";
import { result } from "./result-frame.js";

export { result };

type Frame = HostFrame["frame"];

/** The identity that the host sends in its Hello frame. */
export interface HostIdentity {
  readonly instanceId: string;
  readonly labels: Readonly<Record<string, string>>;
}

/** Encodes one frame as a message. Such messages can be concatenated into one batch. */
export function encodeFrame(frame: Frame): Uint8Array {
  return toBinary(ConnectRequestSchema, {
    $typeName: "callboard.host.v1.ConnectRequest",
    frames: [{ $typeName: "callboard.host.v1.HostFrame", frame }],
  });
}

/** Encodes the Hello frame, which opens a session. */
export function hello(identity: HostIdentity, credits: number): Uint8Array {
  const { frame } = create(HostFrameSchema, {
    frame: {
      case: "hello",
      value: {
        protocolMajor: PROTOCOL.major,
        protocolMinor: PROTOCOL.minor,
        sdkName: SDK_NAME,
        sdkVersion: SDK_VERSION,
        runtime: `Node.js ${process.versions.node}`,
        instanceId: identity.instanceId,
        labels: { ...identity.labels },
        credits,
        conditionalTurns: true,
      },
    },
  });
  return encodeFrame(frame);
}

/** Encodes a frame that registers actor types. */
export function register(
  registerId: bigint,
  system: string,
  types: readonly ActorTypeDefinition[],
  descriptorSet: Uint8Array,
): Uint8Array {
  const { frame } = create(HostFrameSchema, {
    frame: { case: "register", value: { registerId, system, types: [...types], descriptorSet } },
  });
  return encodeFrame(frame);
}

/** Encodes a frame that sets the session's maximum number of concurrent turns. */
export function credit(turns: number): Uint8Array {
  return encodeFrame({ case: "credit", value: { $typeName: "callboard.host.v1.Credit", turns } });
}

/** Encodes a frame that asks the node to stop sending turns. */
export function drain(permanent: boolean): Uint8Array {
  return encodeFrame({ case: "drain", value: { $typeName: "callboard.host.v1.Drain", permanent } });
}

/** Encodes the reply to a Ping. */
export function pong(nonce: bigint): Uint8Array {
  return encodeFrame({ case: "pong", value: { $typeName: "callboard.host.v1.Pong", nonce } });
}

/** Encodes a frame that asks the node to resend a run with its full state. */
export function stateMissing(turnId: bigint): Uint8Array {
  return encodeFrame({ case: "stateMissing", value: { $typeName: "callboard.host.v1.StateMissing", turnId } });
}

/** Encodes a frame that returns a run for which the host has no capacity. */
export function decline(run: TurnRun): Uint8Array {
  const turnIds = run.turns.map(({ turnId }) => turnId);
  return encodeFrame({ case: "decline", value: { $typeName: "callboard.host.v1.Decline", turnIds } });
}

/** Encodes a call that a turn makes to another actor. */
export function turnCall(turnId: bigint, call: CallRequest): Uint8Array {
  const value = create(TurnCallSchema, {
    turnId,
    callIndex: call.index,
    target: addressToId(call.target),
    action: call.action.name,
    ...(call.payload === undefined ? {} : { payload: call.payload }),
    timeoutMs: call.timeoutMs,
    metadata: { ...call.metadata },
    requestId: call.requestId,
  });
  return encodeFrame({ case: "call", value });
}

/**
 * Encodes a message of a streaming action.
 *
 * @throws CallboardError if the message exceeds the node's limits.
 */
export function message(turnId: bigint, out: MessageOut, limits: Limits | undefined): Uint8Array {
  const { payload: body = nothing(), replyMetadata = {} } = out;
  const frame = encodeFrame({
    case: "message",
    value: { $typeName: "callboard.host.v1.TurnMessage", turnId, payload: body, replyMetadata },
  });
  for (const [bytes, limit = 0] of [[body.data.length, limits?.payloadBytesMax], [frame.length, limits?.messageBytesMax]] as const) {
    if (limit > 0 && bytes > limit) {
      throw overLimit("PAYLOAD_TOO_LARGE", "message", bytes, limit);
    }
  }
  return frame;
}

/** Encodes a heartbeat for the given turns. */
export function alive(turnIds: bigint[]): Uint8Array {
  return encodeFrame({ case: "alive", value: { $typeName: "callboard.host.v1.TurnsAlive", turnIds } });
}

/** Converts a protocol turn to a `TurnSpec`. */
export function specOf(run: TurnRun, actor: ActorAddress, turn: Turn): TurnSpec {
  const { principal, metadata } = principalOf(turn.metadata);
  return {
    turnId: turn.turnId,
    actor,
    action: turn.action,
    argument: turn.payload,
    requestId: turn.requestId,
    createdAtMs: Number(turn.createdAtMs),
    attempt: turn.attempt,
    timeoutMs: turn.timeoutMs,
    caller: turn.caller === undefined ? undefined : idToAddress(turn.caller),
    principal,
    metadata,
    epoch: run.epoch,
    revision: turn.revision,
    readOnly: turn.readOnly,
    windowBytes: turn.windowBytes,
    startWithinMs: turn.startWithinMs,
    clockOffsetMs: Number(run.clockOffsetMs),
  };
}

/** Replaces a result that exceeds the node's size limits with the error that the node would report. */
export function withinLimits(end: TurnCompletion, limits: Limits | undefined): TurnCompletion {
  if (limits === undefined) {
    return end;
  }
  const reply = end.outcome.case === "reply" ? (end.outcome.value?.data.length ?? 0) : 0;
  if (limits.payloadBytesMax > 0 && reply > limits.payloadBytesMax) {
    return tooLarge("PAYLOAD_TOO_LARGE", "reply", reply, limits.payloadBytesMax);
  }
  if (end.workflow !== undefined && limits.payloadBytesMax > 0) {
    const { effects, broadcasts, timers } = end.workflow;
    for (const output of [...effects, ...broadcasts, ...timers.map(({ call }) => call)]) {
      const bytes = output?.payload?.data.length ?? 0;
      if (bytes > limits.payloadBytesMax) {
        return tooLarge("PAYLOAD_TOO_LARGE", "effect, timer or broadcast", bytes, limits.payloadBytesMax);
      }
    }
  }
  const state = end.state?.data.length ?? 0;
  if (limits.stateBytesMax > 0 && state > limits.stateBytesMax) {
    return tooLarge("STATE_TOO_LARGE", "state", state, limits.stateBytesMax);
  }
  return end;
}

/**
 * Encodes a turn's result, replacing it with an error if it exceeds a size limit. Returns the frame and the result that
 * it contains.
 */
export function resultWithin(
  turnId: bigint,
  end: TurnCompletion,
  replyMetadata: Readonly<Record<string, string>> | undefined,
  limits: Limits | undefined,
  frameBytesMax: number,
): { readonly sent: TurnCompletion; readonly frame: Uint8Array } {
  const fitting = withinLimits(end, limits);
  const frame = result(turnId, fitting, replyMetadata);
  if (frame.length <= frameBytesMax) {
    return { sent: fitting, frame };
  }
  const sent = tooLarge("PAYLOAD_TOO_LARGE", "result", frame.length, frameBytesMax);
  return { sent, frame: result(turnId, sent) };
}

/** Returns an error if a call's argument exceeds the node's size limit, otherwise undefined. */
export function callTooLarge(call: CallRequest, limits: Limits | undefined): CallError | undefined {
  const bytes = call.payload?.data.length ?? 0;
  const limit = limits?.payloadBytesMax ?? 0;
  return limit > 0 && bytes > limit
    ? errorToWire(overLimit("PAYLOAD_TOO_LARGE", "argument", bytes, limit), false)
    : undefined;
}

function tooLarge(reason: string, what: string, bytes: number, limit: number): TurnCompletion {
  return { outcome: { case: "error", value: errorToWire(overLimit(reason, what, bytes, limit), false) } };
}

/** Builds the error for a value that exceeds a size limit. */
export function overLimit(reason: string, what: string, bytes: number, limit: number): CallboardError {
  const remedy =
    reason === "STATE_TOO_LARGE"
      ? "remove old data, split it over several actors, or store it elsewhere"
      : "send it in parts, or store it elsewhere and send a reference";
  return new CallboardError(
    reason === "STATE_TOO_LARGE" ? Code.FAILED_PRECONDITION : Code.INVALID_ARGUMENT,
    reason,
    `The ${what} has ${bytes} bytes, the limit is ${limit}. State and tags are unchanged. A retry cannot help: ${remedy}.`,
    { metadata: { limit: String(limit), bytes: String(bytes) } },
  );
}

function nothing(): Payload {
  return payload("", "", new Uint8Array());
}
