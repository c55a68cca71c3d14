/** Reads the messages of a live query or a followed log, and subscribes again after a failure. */
import { isCallboardError } from "../errors.js";
import type { InvokeRequest, InvokeResponse } from "../gen/callboard/gateway/v1/gateway_pb.js";
import { Backoff, pause } from "../wire/backoff.js";
import { readAction } from "./action-stream.js";
import type { CallLimits } from "./call.js";
import { GRPC_ERROR } from "./status.js";
import type { UnaryTransport } from "./unary.js";

const RESUBSCRIBE_BASE_MS = 50;
const RESUBSCRIBE_MAX_MS = 2_000;
/**
 * The reasons with which a working stream can end although a new one would succeed. The node ends a stream when its token
 * expires, and a proxy may reset an idle stream.
 */
const INTERRUPTIONS: ReadonlySet<string> = new Set(["UNAUTHENTICATED", "CANCELLED", GRPC_ERROR]);

/**
 * Yields messages until an error that is not retryable. `request` is called for each subscription. Only the first message
 * must arrive within the timeout, to reveal a wrong address.
 */
export async function* readLive(
  transport: UnaryTransport,
  request: () => InvokeRequest,
  limits: CallLimits,
): AsyncGenerator<InvokeResponse, void, undefined> {
  const backoff = new Backoff(RESUBSCRIBE_BASE_MS, RESUBSCRIBE_MAX_MS);
  for (let isFirst = true; ; isFirst = false) {
    let accepted = false;
    try {
      for await (const message of readAction(transport, request(), { ...limits, retry: limits.retry && isFirst, endless: true }, {})) {
        accepted = true;
        backoff.reset();
        yield message;
      }
      // Only actions end. Subscribing again would run the action again.
      throw new TypeError("Only a query can be watched, but this name belongs to an action.");
    } catch (error) {
      if (!isCallboardError(error) || !limits.retry || limits.signal?.aborted === true || (isFirst && !accepted)) {
        throw error;
      }
      const isInterrupted = accepted && INTERRUPTIONS.has(error.reason);
      if (error.retry === "never" && !isInterrupted && error.reason !== "DEADLINE_EXCEEDED") {
        throw error;
      }
      await pause(error.retryAfterMs + backoff.next(), limits.signal);
    }
  }
}
