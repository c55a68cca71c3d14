/** Records of completed turns, and the live trace that streams them. */
import { create } from "@bufbuild/protobuf";
import type { ClientReadableStream } from "@grpc/grpc-js";

import { onAbort } from "../abort.js";
import { idToAddress } from "../address.js";
import type { Duration } from "../duration.js";
import { toMillis } from "../duration.js";
import type { CallboardError } from "../errors.js";
import { cancelledByCaller, errorFromWire } from "../errors.js";
import type * as wire from "../gen/callboard/control/v1/insight_pb.js";
import { InsightService, TraceTurnsRequestSchema } from "../gen/callboard/control/v1/insight_pb.js";
import type { Payload } from "../gen/callboard/type/v1/type_pb.js";
import type { ActorAddress } from "../invoker.js";
import { readJson } from "../json/read.js";
import type { CallLimits } from "./call.js";
import { runCall } from "./call.js";
import type { ToolOptions } from "./control.js";
import { connectionLost } from "./status.js";
import type { AttemptResult } from "./transport.js";
import type { UnaryTransport } from "./unary.js";

/** Identifies a host. */
export interface HostRef {
  /** The id of the host's session on the node. */
  readonly sessionId: bigint;
  /** The id of the host process. */
  readonly instanceId: string;
  /** The SDK and its version. */
  readonly sdk: string;
  readonly address: string;
  /** The version of the host's code; empty if the host did not set one. */
  readonly version: string;
}

/** An argument, a reply or a state in a trace. */
export interface TracedValue {
  /** The value's size in bytes. */
  readonly bytes: number;
  /** True if the value exceeds the trace's `valueBytes` limit. Its JSON and payload data are then omitted. */
  readonly cut: boolean;
  /** The value as JSON, also for protobuf messages; undefined if the node cannot decode it. */
  readonly json: unknown;
  /** The encoded value, as it was sent. */
  readonly payload: Payload | undefined;
}

/** A completed turn. */
export interface EndedTurn {
  readonly actor: ActorAddress;
  readonly action: string;
  readonly requestId: string;
  /** When the call arrived at the actor. */
  readonly arrivedAt: Date;
  /** How long the call waited in the mailbox. */
  readonly waitMs: number;
  /** How long the host took, including the network round trip. */
  readonly hostMs: number;
  /** The time from the host's result until the turn was durable; 0 if nothing was committed. */
  readonly commitMs: number;
  /** The number of times the call has been dispatched to a host, starting at 1. */
  readonly attempt: number;
  /** The node that owns the actor. */
  readonly nodeId: number;
  /** The host that ran the turn. */
  readonly host: HostRef | undefined;
  /** The actor that made the call; undefined if an external client made it. */
  readonly caller: ActorAddress | undefined;
  /** The W3C trace id of the call; empty if it has none. */
  readonly traceId: string;
  /** The error, if the turn failed. */
  readonly error: CallboardError | undefined;
  /** The stack trace from the host; empty for an `ActorError` that the action threw on purpose. */
  readonly stackTrace: string;
  /**
   * The call's argument. The argument, the reply and the two states are undefined unless the trace has `values: true`
   * and the value exists.
   */
  readonly argument: TracedValue | undefined;
  readonly reply: TracedValue | undefined;
  readonly stateBefore: TracedValue | undefined;
  readonly stateAfter: TracedValue | undefined;
}

/**
 * The filters and limits of a trace. `timeout` applies only to starting the trace. `signal` also stops a running trace.
 */
export interface TraceOptions extends ToolOptions {
  /** The key of the actor to trace. Default: all actors of the type. */
  readonly key?: string;
  /** The wire name of the action to trace. Default: all actions. */
  readonly action?: string;
  /** Whether to trace only failed turns. */
  readonly errors?: boolean;
  /** The minimum duration of a traced turn. The duration is the sum of `waitMs`, `hostMs` and `commitMs`. */
  readonly slowerThan?: Duration;
  /** Whether to include arguments, replies and states. */
  readonly values?: boolean;
  /** The number of turns after which the trace ends. The default is 100, and the maximum is 100,000. */
  readonly count?: number;
  /**
   * The maximum number of turns per second from each node. Further turns are dropped. The default is 10, and the
   * maximum is 1,000.
   */
  readonly rate?: number;
  /** How long the trace runs. The default is one minute, and the maximum is one hour. */
  readonly lasts?: Duration;
  /**
   * The size limit in bytes for each traced argument, reply or state. The content of a larger value is omitted. The
   * default is 4 KiB, and the maximum is 256 KiB.
   */
  readonly valueBytes?: number;
}

/**
 * A live stream of completed turns: `for await (const turn of trace)`. It can be iterated once. Leaving the loop closes
 * the trace.
 */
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
    // A failed stream emits "error" before "status", so any error has been recorded by this point.
    stream.on("status", () => end());
  }

  /** Opens a trace, with retries, and resolves when it has started. @internal */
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
    const attempt = (_leftMs: number, done: (end: AttemptResult<Trace>) => void): (() => void) => {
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
      trace.#failure = cancelledByCaller(signal);
    });
    return trace;
  }

  /** The number of turns dropped so far because of the rate limit or a slow reader. */
  get dropped(): number {
    return this.#dropped;
  }

  /** The ids of unresponsive nodes, whose turns are missing from the trace. */
  get silentNodes(): readonly number[] {
    return [...this.#silent];
  }

  /**
   * @throws CallboardError if the stream breaks. The trace is not restarted, because that would silently skip turns.
   */
  async *[Symbol.asyncIterator](): AsyncGenerator<EndedTurn, void, undefined> {
    try {
      do {
        yield* this.#ahead.splice(0).map(readTurn);
      } while (await this.#read());
    } finally {
      this.close();
    }
  }

  /** Stops the trace early. */
  close(): void {
    this.#over = true;
    this.#leaveSignal();
    this.#stream.cancel();
    this.#wake();
  }

  /**
   * Reads one message, and returns false at the end of the stream. Node's stream iterator is not used, because it drops
   * buffered messages when an error follows them.
   */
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

/** Parses traced JSON, or returns undefined. A caller may have sent invalid JSON, and the turn must still be traced. */
function jsonOf(text: string): unknown {
  try {
    return text === "" ? undefined : readJson(text);
  } catch {
    return undefined;
  }
}
