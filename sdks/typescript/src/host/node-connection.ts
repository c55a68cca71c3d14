/**
 * A host's connection to one node. It keeps a session open until the `ConnectionManager` stops it. When a session
 * breaks, the connection opens a new session after a randomised backoff, and the cluster reruns the interrupted turns.
 */
import type { Client as Channel, ServiceError } from "@grpc/grpc-js";

import { errorFromStatus, AUTH_REASONS } from "../client/status.js";
import type { CallboardError } from "../errors.js";
import { isCallboardError } from "../errors.js";
import type { Topology, Welcome } from "../gen/callboard/host/v1/host_pb.js";
import { HostService } from "../gen/callboard/host/v1/host_pb.js";
import type { ChannelFactory } from "../wire/channel-factory.js";
import { Backoff, RECONNECT_MAX_MS, REFUSED_MAX_MS } from "../wire/backoff.js";
import { UPDATE_MS } from "./attempt-registry.js";
import { addressOf } from "./node-search.js";
import type { SessionConfig } from "./session.js";
import { Session } from "./session.js";

/** The initial reconnect delay, in milliseconds. */
const RECONNECT_BASE_MS = 50;

/** Error reasons for which the server would also reject a new session. */
const REFUSALS: ReadonlySet<string> = new Set([
  "PROTOCOL_VERSION",
  "INCOMPATIBLE_TYPE",
  "INVALID_ARGUMENT",
  "UNKNOWN_SYSTEM",
  ...AUTH_REASONS,
]);

const CONNECT_PATH = `/${HostService.typeName}/${HostService.method.connect.name}`;

/** The callbacks from a connection to its `ConnectionManager`. */
export interface ConnectionEvents {
  /** Returns the credits to announce in the Hello of a new session. */
  credits(): number;
  /** The node sent Welcome. Returns false if another connection already serves that node. */
  welcomed(link: NodeConnection, welcome: Welcome): boolean;
  /** The node sent the cluster's current membership. */
  topology(topology: Topology): void;
  /** The node has registered the types. */
  registered(link: NodeConnection): void;
  /** The session ended or could not be opened. `answered` is true if the node had sent Welcome. */
  lost(link: NodeConnection, answered: boolean): void;
  /**
   * The node rejected the host with a non-retryable error. Returns true if the host stops, or false to keep retrying.
   */
  refused(error: CallboardError): boolean;
  /** The connection has stopped permanently. */
  ended(link: NodeConnection): void;
}

/** Keeps a host connected to one node. */
export class NodeConnection {
  /** Distinguishes the connections to one address. */
  readonly route: string;
  /** host:port of the node. */
  readonly address: string;
  /** Why there is no session, while `connected` is false. */
  problem = "not connected yet";
  readonly #config: SessionConfig;
  readonly #access: ChannelFactory;
  readonly #events: ConnectionEvents;
  readonly #backoff = new Backoff(RECONNECT_BASE_MS, REFUSED_MAX_MS);
  #session: Session | undefined;
  #timer: NodeJS.Timeout | undefined;
  #welcomed = false;
  #registered = false;
  #everRegistered = false;
  #failureLogged = false;
  #stopping = false;
  #finished = false;

  constructor(route: string, config: SessionConfig, access: ChannelFactory, events: ConnectionEvents) {
    this.route = route;
    this.address = addressOf(route);
    this.#config = config;
    this.#access = access;
    this.#events = events;
  }

  /** Opens the first session. */
  start(): void {
    this.#open();
  }

  /** True while the node can send turns. */
  get connected(): boolean {
    return this.#registered;
  }

  /** True if the node has sent Welcome and the connection is not stopping. */
  get live(): boolean {
    return this.#welcomed && !this.#stopping;
  }

  /** Sets how many turns the node may send at a time. */
  setCredits(credits: number): void {
    this.#session?.setCredits(credits);
  }

  /** Accepts no new turns, but stays connected. Returns true if no turn is left. */
  requestDrain(permanent: boolean): boolean {
    const session = this.#welcomed ? this.#session : undefined;
    session?.requestDrain(permanent);
    return session === undefined || !this.#registered || session.isDrained;
  }

  /** Stops gracefully: accepts no new turns, and waits up to `timeoutMs` for running turns. */
  stop(timeoutMs: number, permanent: boolean): void {
    if (this.#stopping) {
      return;
    }
    this.#stopping = true;
    clearTimeout(this.#timer);
    if (this.#session === undefined) {
      this.#finish();
    } else if (this.#registered) {
      this.#session.drain(permanent);
      this.#timer = setTimeout(() => {
        this.#log("warn", "drain timeout expired while turns were still running", {});
        this.#session?.abort(undefined);
      }, timeoutMs);
    } else {
      this.#session.abort(undefined);
    }
  }

  #open(): void {
    let channel: Channel;
    try {
      channel = this.#access.open(this.address);
    } catch (error) {
      this.#reconnect(error as Error);
      return;
    }
    const stream = channel.makeBidiStreamRequest(
      CONNECT_PATH,
      (message: Buffer) => message,
      (message: Buffer) => message,
    );
    const session = new Session(stream, this.#config, this.#events.credits(), {
      welcomed: (welcome) => this.#onWelcomed(welcome),
      topology: (topology) => this.#events.topology(topology),
      registered: () => this.#onRegistered(),
      refused: (error) => this.#onRefused(error),
      left: () => this.#onClosed(session, undefined),
      closed: (error) => {
        channel.close();
        this.#onClosed(session, error);
      },
    });
    this.#session = session;
  }

  #onWelcomed(welcome: Welcome): boolean {
    const serves = this.#events.welcomed(this, welcome);
    if (serves) {
      this.#welcomed = true;
    } else {
      this.#stopping = true;
    }
    return serves && !this.#stopping;
  }

  #onRegistered(): void {
    this.#registered = true;
    this.#backoff.reset();
    this.#log("info", this.#everRegistered ? "host reconnected" : "host ready", {
      types: [...this.#config.bindings.keys(), ...this.#config.workflows.keys(), ...this.#config.streams.keys()].join(","),
    });
    this.#everRegistered = true;
    this.#failureLogged = false;
    this.#events.registered(this);
  }

  #onRefused(error: CallboardError): void {
    const session = this.#session;
    this.problem = `the node rejected the actor types: ${error.message}`;
    if (error.retry === "never" && this.#events.refused(error)) {
      return;
    }
    const delay = Math.max(error.retryAfterMs, this.#backoff.next(error.retry === "never" ? this.#refusedMaxMs() : RECONNECT_MAX_MS));
    this.#logFailure(error.retry === "never" ? "error" : "warn", "the node rejected the actor types", {
      reason: error.reason,
      why: error.message,
    });
    this.#timer = setTimeout(() => session?.register(), delay);
  }

  #onClosed(session: Session, closed: Error | undefined): void {
    if (session !== this.#session) {
      return;
    }
    const answered = this.#welcomed;
    this.#welcomed = false;
    this.#registered = false;
    this.#session = undefined;
    clearTimeout(this.#timer);
    const error = closed && this.#explain(closed);
    this.#events.lost(this, answered);
    if (error !== undefined && this.#isRefusal(error)) {
      this.#events.refused(error as CallboardError);
    }
    if (this.#stopping) {
      this.#finish();
    } else {
      this.#reconnect(error);
    }
  }

  #reconnect(error: Error | undefined): void {
    this.problem = error?.message ?? "the node closed the session";
    if (error === undefined) {
      this.#log("info", "the node closed the session; reconnecting", {});
    } else {
      this.#logFailure("warn", "no session with the node; retrying", { reason: error.message });
    }
    const wasRefused = error !== undefined && this.#isRefusal(error);
    this.#timer = setTimeout(() => this.#open(), this.#backoff.next(wasRefused ? this.#refusedMaxMs() : RECONNECT_MAX_MS));
  }

  /** A node counts an attempt as lost if its updates stop for long. */
  #refusedMaxMs(): number {
    return this.#config.attempts.isEmpty ? Infinity : UPDATE_MS;
  }

  /** Converts a gRPC status error to a `CallboardError` with the server's reason and message. */
  #explain(error: Error): Error {
    return "metadata" in error ? errorFromStatus(error as ServiceError, this.address) : error;
  }

  /** Returns true if the server rejected the host with a non-retryable error. */
  #isRefusal(error: Error): boolean {
    return isCallboardError(error) && error.retry === "never" && REFUSALS.has(error.reason);
  }

  /** Logs the first failure at the given level, and later ones at debug level until the types are registered again. */
  #logFailure(level: "warn" | "error", message: string, facts: Readonly<Record<string, unknown>>): void {
    this.#log(this.#failureLogged ? "debug" : level, message, facts);
    this.#failureLogged = true;
  }

  #log(level: "debug" | "info" | "warn" | "error", message: string, facts: Readonly<Record<string, unknown>>): void {
    this.#config.logger.log(level, message, { server: this.address, ...facts });
  }

  #finish(): void {
    if (!this.#finished) {
      this.#finished = true;
      this.#events.ended(this);
    }
  }
}
