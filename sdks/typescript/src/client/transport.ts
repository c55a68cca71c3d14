/**
 * The interface for sending call attempts to the server: over shared streams (the default), or as unary gRPC calls.
 */
import type { InvokeRequest, InvokeResponse } from "../gen/callboard/gateway/v1/gateway_pb.js";
import type { CallboardError } from "../errors.js";
import type { Pin } from "./routing/pin.js";

/** The result of one attempt. */
export type AttemptResult<R = InvokeResponse> =
  | { readonly case: "response"; readonly value: R }
  | { readonly case: "error"; readonly value: CallboardError };

/** Sends attempts. It never retries by itself. */
export interface Transport {
  /**
   * Sends one attempt and returns a function that cancels it. `done` is called once, unless the attempt is cancelled
   * first.
   *
   * @param pin The actor's pin, which must not be blocked. Unordered calls have no pin, and are not routed.
   */
  attempt(request: InvokeRequest, done: (end: AttemptResult) => void, pin?: Pin): () => void;
  /** Closes all connections. Attempts in flight fail. */
  close(): void;
}
