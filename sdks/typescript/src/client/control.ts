/** Shared code of the client's management APIs: calls the control services, with retries, for the client's system. */
import type { DescMessage, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { create } from "@bufbuild/protobuf";

import type { Duration } from "../duration.js";
import { toMillis } from "../duration.js";
import type { UnaryMethod, UnaryTransport } from "./unary.js";

/** Options of a management request. */
export interface ToolOptions {
  /** How long to wait, including retries. Default: the client's timeout. */
  readonly timeout?: Duration;
  /** A signal that cancels the request. */
  readonly signal?: AbortSignal;
}

/** Calls control services for one client. @internal */
export class Control {
  /** The client's system. */
  readonly system: string;
  readonly #transport: UnaryTransport;
  readonly #timeoutMs: number;

  constructor(system: string, transport: UnaryTransport, timeoutMs: number) {
    this.system = system;
    this.#transport = transport;
    this.#timeoutMs = timeoutMs;
  }

  /** Calls a unary method of a control service. */
  call<I extends DescMessage, O extends DescMessage>(
    method: UnaryMethod<I, O>,
    request: MessageInitShape<I>,
    options: ToolOptions & { readonly retry?: boolean } = {},
  ): Promise<MessageShape<O>> {
    return this.#transport.query(method, create(method.input, request), {
      timeoutMs: options.timeout === undefined ? this.#timeoutMs : toMillis(options.timeout),
      retry: options.retry ?? true,
      signal: options.signal,
    });
  }
}

/** Converts Unix milliseconds to a date. Returns undefined for 0, which means "not set". @internal */
export function dateOf(millis: bigint): Date | undefined {
  return millis === 0n ? undefined : new Date(Number(millis));
}
