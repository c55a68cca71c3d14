/** Keeps the ordered calls to one actor on one stream, because calls on different streams can overtake each other. */
import type { InvokeRequest } from "../../gen/callboard/gateway/v1/gateway_pb.js";
import type { AttemptResult } from "../transport.js";

/** A stream to which an actor can be pinned. */
export interface PinTarget {
  readonly isDirect: boolean;
  takesCalls(): boolean;
  /** See `Transport.attempt`. */
  attempt(request: InvokeRequest, done: (end: AttemptResult) => void): () => void;
}

/** The stream on which an actor's calls are in flight. A pin lives as long as the actor's call queue. */
export class Pin {
  /** True if a direct stream has failed a call, whose retry must use the primary stream. */
  needsPrimary = false;
  #target: PinTarget | undefined;
  #inFlight = 0;

  /** The stream that has calls in flight, if any. */
  get target(): PinTarget | undefined {
    return this.#target;
  }

  /** True if further calls must wait until the calls in flight have ended. */
  get isBlocked(): boolean {
    return this.#target?.takesCalls() === false;
  }

  /** Sends an attempt, and pins the actor to `target` until the attempt has ended or is cancelled. */
  attempt(target: PinTarget, request: InvokeRequest, done: (end: AttemptResult) => void): () => void {
    let isInFlight = true;
    const release = (): void => {
      if (isInFlight && --this.#inFlight === 0) {
        this.#target = undefined;
      }
      isInFlight = false;
    };
    const cancel = target.attempt(request, (end) => {
      this.needsPrimary ||= end.case === "error" && target.isDirect && !target.takesCalls();
      release();
      done(end);
    });
    this.needsPrimary = false;
    this.#target = target;
    this.#inFlight += 1;
    return () => {
      release();
      cancel();
    };
  }
}
