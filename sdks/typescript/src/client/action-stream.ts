/**
 * Reads the messages of a streaming action. Until the first item arrives, the call is retried like any other. After
 * that, a retry would repeat messages, so every error is thrown to the reader.
 */
import { create } from "@bufbuild/protobuf";
import type { ClientReadableStream } from "@grpc/grpc-js";

import { onAbort } from "../abort.js";
import type { CallboardError } from "../errors.js";
import { cancelledByCaller } from "../errors.js";
import type { InvokeRequest, InvokeResponse, StreamActionResponse } from "../gen/callboard/gateway/v1/gateway_pb.js";
import { GatewayService, StreamActionRequestSchema } from "../gen/callboard/gateway/v1/gateway_pb.js";
import type { CallOptions } from "../invoker.js";
import { reportReplyMetadata } from "../invoker.js";
import type { Attempts, CallLimits } from "./call.js";
import { DEADLINE_GRACE_MS, runCall } from "./call.js";
import { ReadAhead } from "./read-ahead.js";
import { connectionLost } from "./status.js";
import type { UnaryTransport } from "./unary.js";

type Item = Exclude<StreamActionResponse["item"], { case: undefined }>;

/** Yields the messages of one call, and finishes when its turn has committed. An `endless` stream has no deadline. */
export async function* readAction(
  transport: UnaryTransport,
  request: InvokeRequest,
  limits: CallLimits & { readonly endless?: boolean },
  options: CallOptions,
): AsyncGenerator<InvokeResponse, void, undefined> {
  const { signal, endless = false } = limits;
  const [reader, first] = await runCall(attemptsOf(transport, request, endless), limits);
  const leaveSignal = onAbort(signal, () => reader.cancel());
  try {
    for (let item = first; ; item = await reader.next()) {
      signal?.throwIfAborted();
      reportReplyMetadata(options, item.value.metadata);
      if (item.case === "end") {
        return;
      }
      yield item.value;
    }
  } catch (error) {
    throw signal?.aborted === true ? cancelledByCaller(signal) : error;
  } finally {
    leaveSignal();
    reader.cancel();
  }
}

function attemptsOf(transport: UnaryTransport, request: InvokeRequest, endless: boolean): Attempts<[Reader, Item]> {
  const createdAtMs = Number(request.createdAtMs);
  return {
    createdAtMs,
    requestId: request.requestId,
    attempt(leftMs, done) {
      let reader: Reader | undefined;
      let isCancelled = false;
      const report: typeof done = (result) => (isCancelled ? undefined : done(result));
      const readFirstItem = async (): Promise<[Reader, Item]> => {
        const ageMs = BigInt(Math.max(0, Date.now() - createdAtMs));
        reader = new Reader(transport, { ...request, ageMs, timeoutMs: leftMs }, endless);
        return [reader, await reader.next()];
      };
      readFirstItem().then(
        (value) => report({ case: "response", value }),
        (value: CallboardError) => {
          reader?.cancel();
          report({ case: "error", value });
        },
      );
      return () => {
        isCancelled = true;
        reader?.cancel();
      };
    },
  };
}

/** Reads the response stream of one attempt. */
class Reader {
  readonly #stream: ClientReadableStream<StreamActionResponse>;
  readonly #responses: ReadAhead<StreamActionResponse>;
  readonly #explain: (error: unknown) => CallboardError;

  constructor(transport: UnaryTransport, call: InvokeRequest, endless: boolean) {
    const deadlineMs = endless ? Infinity : Date.now() + call.timeoutMs + DEADLINE_GRACE_MS;
    const request = create(StreamActionRequestSchema, { call });
    const { address, stream } = transport.open(GatewayService.method.streamAction, request, deadlineMs);
    this.#stream = stream;
    this.#responses = new ReadAhead(stream);
    this.#explain = (error) => transport.explain(address, error ?? connectionLost(address));
  }

  async next(): Promise<Item> {
    for (;;) {
      const response = await this.#responses.next().catch((error: unknown) => Promise.reject(this.#explain(error)));
      if (response === undefined) {
        throw this.#explain(undefined);
      }
      if (response.item.case !== undefined) {
        return response.item;
      }
    }
  }

  cancel(): void {
    this.#stream.cancel();
    this.#stream.destroy();
    this.#responses.end(cancelledByCaller(undefined));
  }
}
