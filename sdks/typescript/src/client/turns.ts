/**
 * Turns that have ended, and the live trace of them.
 */
import { create } from "@bufbuild/protobuf";
import type { ClientReadableStream } from "@grpc/grpc-js";

import { onAbort } from "../abort.js";
import { idToAddress } from "../address.js";
import type { Duration } from "../duration.js";
import { toMillis } from "../duration.js";
import type { CallboardError } from "../errors.js";
import { callerGaveUp, errorFromWire } from "../errors.js";
import type * as wire from "../gen/callboard/control/v1/insight_pb.js";
import { InsightService, TraceTurnsRequestSchema } from "../gen/callboard/control/v1/insight_pb.js";
import type { Payload } from "../gen/callboard/type/v1/type_pb.js";
import type { ActorAddress } from "../invoker.js";
import { readJson } from "../json/read.js";
import type { CallLimits } from "./call.js";
import { runCall } from "./call.js";
import type { ToolOptions } from "./control.js";
import { connectionLost } from "./status.js";
import type { AttemptEnd } from "./transport.js";
import type { UnaryTransport } from "./unary.js";

/** Names a host. */
export interface HostRef {
  /** Its session at the node. */
  readonly sessionId: bigint;
  /** The host process. */
  readonly instanceId: string;
  /** The SDK and its version. */
  readonly sdk: string;
  readonly address: string;
  /** The version of its code; empty if it names none. */
  readonly version: string;
}

/** An argument, a reply or a state in a trace. */
export interface TracedValue {
  /** Its size. */
  readonly bytes: number;
  /** True if it is larger than the trace allows; then it has neither `json` nor data. */
  readonly cut: boolean;
  /** The value as JSON, that of a protobuf message too; undefined if the node cannot read it. */
  readonly json: unknown;
  /** The value as it travelled. */
  readonly payload: Payload | undefined;
}

/** A turn that has ended. */
export interface EndedTurn {
  readonly actor: ActorAddress;
  readonly action: string;
  readonly requestId: string;
  /** When the call arrived at the actor. */
  readonly arrivedAt: Date;
  /** How long it waited there. */
  readonly waitMs: number;
  /** How long the host took, the way there and back included. */
  readonly hostMs: number;
  /** How long it took from then until it was durable; 0 without a commit. */
  readonly commitMs: number;
  /** How often the call has been handed to a host, counted from 1. */
  readonly attempt: number;
  /** The node that owns the actor. */
  readonly nodeId: number;
  /** The host that ran it. */
  readonly host: HostRef | undefined;
  /** The actor that made the call; undefined for calls from outside. */
  readonly caller: ActorAddress | undefined;
  /** The W3C trace id of the call; empty if it has none. */
  readonly traceId: string;
  /** What it failed with. */
  readonly error: CallboardError | undefined;
  /** Where in the host's code it failed; empty for errors that the action declared. */
  readonly stackTrace: string;
  /** Only in a trace with `values`, and undefined for no value; like the next three. */
  readonly argument: TracedValue | undefined;
  readonly reply: TracedValue | undefined;
  readonly stateBefore: TracedValue | undefined;
  readonly stateAfter: TracedValue | undefined;
}

/** Which turns are traced, and the limits. `timeout` is for the beginning of the trace, `signal` ends it too. */
export interface TraceOptions extends ToolOptions {
  /** Only of the actor with this key. */
  readonly key?: string;
  /** Only of this action, by wire name. */
  readonly action?: string;
  /** Only those that failed. */
  readonly errors?: boolean;
  /** Only those whose wait, host and commit times add up to at least this. */
  readonly slowerThan?: Duration;
  /** With arguments, replies and states. */
  readonly values?: boolean;
  /** Ends after this many turns. Default 100, at most 100,000. */
  readonly count?: number;
  /** Leaves out what comes faster than this many turns a second at a node. Default 10, at most 1,000. */
  readonly rate?: number;
  /** Ends after this time. Default a minute, at most an hour. */
  readonly lasts?: Duration;
  /** Cuts values that are larger. Default 4 KiB, at most 256 KiB. */
  readonly valueBytes?: number;
}

/** Turns as they end, to be read once: `for await (const turn of trace)`. Leaving the loop closes it. */
export class Trace implements AsyncIterable<EndedTurn> {
  readonly #stream: ClientReadableStream<wire.TraceTurnsResponse>;
  readonly #explain: (error: unknown) => CallboardError;
  readonly #silent = new Set<number>();
  #dropped = 0;
  #over = false;
  #failure: unknown;
  #wake = (): void => undefined;
  #leaveSignal = (): void => undefined;
  #ahead: wire.EndedTurn[] = [];

  private constructor(stream: ClientReadableStream<wire.TraceTurnsResponse>, explain: (error: unknown) => CallboardError) {
    this.#stream = stream;
    this.#explain = explain;
    const end = (failure?: unknown): void => {
      this.#failure ??= this.#over ? undefined : failure;
      this.#over = true;
      this.#leaveSignal();
      this.#wake();
    };
    stream.on("readable", () => this.#wake());
    stream.on("error", end);
    // The status follows the error, if there is one.
    stream.on("status", () => end());
  }

  /** Settles when the trace has begun, with retries up to then. @internal */
  static async open(transport: UnaryTransport, system: string, type: string, options: TraceOptions, limits: CallLimits): Promise<Trace> {
    const request = create(TraceTurnsRequestSchema, {
      system,
      type,
      key: options.key ?? "",
      action: options.action ?? "",
      errors: options.errors ?? false,
      slowerThanMicros: BigInt(toMillis(options.slowerThan ?? 0)) * 1_000n,
      values: options.values ?? false,
      count: options.count ?? 0,
      rate: options.rate ?? 0,
      lastsMs: BigInt(toMillis(options.lasts ?? 0)),
      valueBytes: options.valueBytes ?? 0,
    });
    const attempt = (_leftMs: number, done: (end: AttemptEnd<Trace>) => void): (() => void) => {
      let trace: Trace | undefined;
      let report = done;
      const begin = async (): Promise<Trace> => {
        const { address, stream } = transport.open(InsightService.method.traceTurns, request);
        trace = new Trace(stream, (error) => transport.explain(address, error));
        if (!(await trace.#read())) {
          throw connectionLost(address);
        }
        return trace;
      };
      begin().then(
        (value) => report({ case: "response", value }),
        (value: CallboardError) => {
          trace?.close();
          report({ case: "error", value });
        },
      );
      return () => {
        report = () => undefined;
        trace?.close();
      };
    };
    const trace = await runCall({ createdAtMs: Date.now(), requestId: "", attempt }, limits);
    const { signal } = limits;
    trace.#leaveSignal = onAbort(signal, () => {
      trace.close();
      trace.#failure = callerGaveUp(signal);
    });
    return trace;
  }

  /** How many turns were left out so far: for the rate, or because the reader is slow. */
  get dropped(): number {
    return this.#dropped;
  }

  /** Nodes whose turns are missing. */
  get silentNodes(): readonly number[] {
    return [...this.#silent];
  }

  /** @throws CallboardError if the trace breaks; it is not begun again, because turns would be missing unseen. */
  async *[Symbol.asyncIterator](): AsyncGenerator<EndedTurn, void, undefined> {
    try {
      do {
        yield* this.#ahead.splice(0).map(readTurn);
      } while (await this.#read());
    } finally {
      this.close();
    }
  }

  /** Ends the trace before its limits do. */
  close(): void {
    this.#over = true;
    this.#leaveSignal();
    this.#stream.cancel();
    this.#wake();
  }

  /** Takes a message; false at the end. Not Node's own iterator: that drops what waits when an error comes behind it. */
  async #read(): Promise<boolean> {
    for (;;) {
      const message = this.#stream.read() as wire.TraceTurnsResponse | null;
      if (message !== null) {
        this.#dropped += Number(message.dropped);
        message.silentNodes.forEach((node) => this.#silent.add(Number(node)));
        this.#ahead = message.turns;
        return true;
      }
      if (this.#failure !== undefined) {
        throw this.#explain(this.#failure);
      }
      if (this.#over) {
        return false;
      }
      await new Promise<void>((resolve) => (this.#wake = resolve));
    }
  }
}

/** @internal */
export function readTurn(from: wire.EndedTurn): EndedTurn {
  return {
    actor: idToAddress(from.actor),
    action: from.action,
    requestId: from.requestId,
    arrivedAt: new Date(millisOf(from.arrivedAtMicros)),
    waitMs: millisOf(from.waitMicros),
    hostMs: millisOf(from.hostMicros),
    commitMs: millisOf(from.commitMicros),
    attempt: from.attempt,
    nodeId: Number(from.nodeId),
    host: from.host && readHostRef(from.host),
    caller: from.caller && idToAddress(from.caller),
    traceId: from.traceId,
    error: from.error && errorFromWire(from.error),
    stackTrace: from.stackTrace,
    argument: readValue(from.argument),
    reply: readValue(from.reply),
    stateBefore: readValue(from.stateBefore),
    stateAfter: readValue(from.stateAfter),
  };
}

/** @internal */
export function readHostRef({ sessionId, instanceId, sdk, remoteAddress, version }: Omit<wire.HostRef, "$typeName">): HostRef {
  return { sessionId, instanceId, sdk, address: remoteAddress, version };
}

/** @internal */
export function millisOf(micros: bigint): number {
  return Number(micros) / 1_000;
}

function readValue(from: wire.TracedValue | undefined): TracedValue | undefined {
  return from && { bytes: Number(from.bytes), cut: from.cut, json: jsonOf(from.json), payload: from.payload };
}

/** What a caller sent as JSON need not be any, and is worth tracing then. */
function jsonOf(text: string): unknown {
  try {
    return text === "" ? undefined : readJson(text);
  } catch {
    return undefined;
  }
}
