/** A stream to the advertised address of a node that owns actors. */
import type { CallboardError } from "../../errors.js";
import type { InvokeRequest, InvokeStreamResponse } from "../../gen/callboard/gateway/v1/gateway_pb.js";
import type { ChannelFactory } from "../../wire/channel-factory.js";
import { CONNECT_TIMEOUT_MS } from "../../wire/channel.js";
import { Connection } from "../connection.js";
import { isNodeFailure } from "../nodes.js";
import { connectionLost, UNAUTHENTICATED } from "../status.js";
import type { AttemptResult } from "../transport.js";
import type { PinTarget } from "./pin.js";
import { SilenceMonitor } from "./silence.js";
import type { Owner } from "./table.js";

/** What a direct stream reports. */
export interface DirectStreamEvents {
  /** The stream takes no more calls. Called once. */
  retired(hasServed: boolean): void;
  /** The stream's connection is closed. Called once, after `retired`. */
  closed(): void;
}

/** Takes calls from when the node has confirmed its identity until the first sign of trouble. */
export class DirectStream implements PinTarget {
  readonly isDirect = true;
  readonly #owner: Owner;
  readonly #events: DirectStreamEvents;
  readonly #connection: Connection;
  readonly #silence: SilenceMonitor;
  readonly #identityTimer: NodeJS.Timeout;
  #state: "connecting" | "ready" | "retired" = "connecting";
  #hasServed = false;

  /** @throws Error if the address is invalid, or the token may not be sent to it. */
  constructor(owner: Owner, access: ChannelFactory, events: DirectStreamEvents) {
    this.#owner = owner;
    this.#events = events;
    this.#connection = new Connection(owner.address, access, {
      failover: true,
      isDirect: true,
      received: (response) => this.#received(response),
      ended: () => this.#ended(),
    });
    const probe = (): void => this.#connection.request({ wantIdentity: true });
    const giveUp = (): void => this.#connection.close(connectionLost(owner.address, new Error("the node does not respond")));
    this.#silence = new SilenceMonitor(probe, giveUp);
    this.#identityTimer = setTimeout(giveUp, CONNECT_TIMEOUT_MS).unref();
    probe();
  }

  takesCalls(): boolean {
    return this.#state === "ready";
  }

  attempt(request: InvokeRequest, done: (end: AttemptResult) => void): () => void {
    const cancel = this.#connection.attempt(request, (end) => {
      if (end.case === "error" && !end.value.fromActor) {
        done({ case: "error", value: this.#refused(end.value) });
      } else {
        this.#hasServed = true;
        done(end);
      }
      this.#closeIfDrained();
    });
    this.#silence.expect();
    return () => {
      cancel();
      this.#closeIfDrained();
    };
  }

  /** Stops taking calls, and closes the stream once its calls have ended. */
  retire(): void {
    if (this.#state !== "retired") {
      this.#state = "retired";
      this.#events.retired(this.#hasServed);
      this.#closeIfDrained();
    }
  }

  /** Closes the stream. Its calls fail with CLIENT_CLOSED. */
  close(): void {
    this.#connection.close();
  }

  #refused(error: CallboardError): CallboardError {
    // This stream's token may have expired. Only the primary stream decides whether the client's credentials are valid.
    const result = error.reason === UNAUTHENTICATED ? connectionLost(this.#owner.address, error) : error;
    if (isNodeFailure(result)) {
      this.retire();
    }
    return result;
  }

  #received({ identity }: InvokeStreamResponse): void {
    this.#silence.received();
    if (this.#connection.inFlight > 0) {
      this.#silence.expect();
    }
    if (identity === undefined) {
      return;
    }
    if (identity.nodeId !== this.#owner.nodeId || identity.clusterId !== this.#owner.clusterId) {
      this.retire();
    } else if (this.#state === "connecting") {
      clearTimeout(this.#identityTimer);
      this.#state = "ready";
      this.#connection.onGoAway(() => this.retire());
    }
  }

  #closeIfDrained(): void {
    if (this.#state === "retired" && this.#connection.inFlight === 0) {
      this.close();
    }
  }

  #ended(): void {
    clearTimeout(this.#identityTimer);
    this.#silence.stop();
    this.retire();
    this.#events.closed();
  }
}
