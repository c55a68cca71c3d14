/** Tracks the open calls and subscriptions of a client. Sends them in order, and again after a failure. */
import { backoff, Connection, type Frame } from "./connection.js";
import { CallboardError, type ErrorFields, localError, notify } from "./errors.js";
import type { ConnectionStatus, ConnectOptions } from "./types.js";

/** The node's limits for one socket. A larger frame would close the socket, and so disturb all other requests. */
const REQUESTS_MAX = 1_024;
const FRAME_BYTES_MAX = 2 * 1_024 * 1_024;
/** How long after a timeout the client waits for the node's error, which is more precise than its own. */
const TIMEOUT_GRACE_MS = 500;
const CLOSED = localError("CANCELLED", "The client was closed.");

/** A call or a subscription. */
export interface Request {
  /** The fields of the frame. A subscription updates them with its position. */
  fields: Record<string, unknown>;
  /** The argument as JSON text. */
  value: string;
  /** The idempotency key of a request that changes something. */
  requestId?: string;
  /** Requests with the same order key run in the order in which they were started. */
  orderKey?: string;
  /** Undefined for a subscription. */
  timeoutMs?: number;
  /** True once a streaming action has sent a message, which a retry would repeat. */
  hasOutput?: boolean;
  /** Set by `receive` after the last message of a subscription, which a reconnection must not repeat. */
  isComplete?: boolean;
  receive(frame: Frame): void;
  fail(error: CallboardError): void;
}

interface Entry {
  readonly request: Request;
  readonly startedAt: number;
  /** The frame id of the attempt in flight, or 0. */
  id: number;
  failures: number;
  mayHaveRun: boolean;
  /** True if the node refused the request while earlier ones were open. It is sent again when they have ended. */
  waitsForEarlier?: boolean;
  retryTimer?: ReturnType<typeof setTimeout> | undefined;
  deadlineTimer?: ReturnType<typeof setTimeout>;
}

/** Rejects names that are not strings here, because an error while sending would hold up all later requests. */
function checkNames({ fields: { type, key, action, channel, metadata }, requestId }: Request): void {
  const names = { type, key, action, channel, idempotencyKey: requestId };
  for (const [name, value] of [...Object.entries(names), ...Object.entries(metadata ?? {})]) {
    if (value !== undefined && typeof value !== "string") {
      throw new TypeError(`"${name}" must be a string, but its type is ${value === null ? "null" : typeof value}.`);
    }
  }
}

/** The requests of one client, and the status of their connection. */
export class Requests {
  status: ConnectionStatus = { state: "idle" };
  readonly listeners: Set<(status: ConnectionStatus) => void> = new Set();
  readonly #connection: Connection;
  /** All requests, oldest first. */
  readonly #entries = new Set<Entry>();
  readonly #inFlight = new Map<number, Entry>();
  #lastId = 0;
  #isSendDue = false;

  constructor(options: ConnectOptions) {
    this.#connection = new Connection(options, {
      opened: () => {
        this.#sendSoon();
        this.#setStatus({ state: "open" });
      },
      received: (id, frame) => this.#receive(id, frame),
      lost: (error, isFinal) => this.#disconnected(isFinal ? "failed" : "reconnecting", error),
    });
  }

  /** Starts a request. Returns a function that cancels it, and fails it if an error is given. */
  start(request: Request): (error?: ErrorFields) => void {
    checkNames(request);
    const entry: Entry = { request, startedAt: Date.now(), id: 0, failures: 0, mayHaveRun: false };
    const { state } = this.status;
    this.#entries.add(entry);
    if (state === "closed") {
      this.#end(entry, CLOSED);
    } else if (this.#entries.size > REQUESTS_MAX) {
      this.#end(entry, localError("TOO_MANY_CALLS", `The client already has ${REQUESTS_MAX} calls and subscriptions.`, "safe"));
    } else {
      if (request.timeoutMs !== undefined) {
        entry.deadlineTimer = setTimeout(() => this.#timeOut(entry), request.timeoutMs + TIMEOUT_GRACE_MS);
      }
      if (state === "idle" || state === "failed") {
        this.#connection.open();
        this.#setStatus({ state: "connecting" });
      }
      this.#sendSoon();
    }
    return (error) => this.#end(entry, error);
  }

  close(): void {
    this.#connection.close();
    this.#disconnected("closed", CLOSED);
  }

  #sendSoon(): void {
    if (!this.#isSendDue) {
      this.#isSendDue = true;
      queueMicrotask(() => this.#sendReady());
    }
  }

  #sendReady(): void {
    this.#isSendDue = false;
    const latest = new Map<string | undefined, Entry>();
    for (const entry of this.#entries) {
      const { orderKey } = entry.request;
      const earlier = latest.get(orderKey);
      const isBlocked = earlier !== undefined && (earlier.id === 0 || entry.waitsForEarlier);
      if (this.status.state === "open" && entry.id === 0 && entry.retryTimer === undefined && !isBlocked) {
        this.#send(entry, earlier?.request.requestId);
      }
      if (orderKey !== undefined) {
        latest.set(orderKey, entry);
      }
    }
  }

  #send(entry: Entry, after: string | undefined): void {
    const { fields, value, requestId, timeoutMs } = entry.request;
    const ageMs = Math.max(Date.now() - entry.startedAt, 0);
    // Timers stop while a device sleeps, and a call must not run hours after the user made it.
    if (ageMs >= (timeoutMs ?? Infinity)) {
      return this.#timeOut(entry);
    }
    const id = ++this.#lastId;
    const times = timeoutMs === undefined ? {} : { ageMs, timeoutMs: timeoutMs - ageMs };
    const text = `${JSON.stringify({ ...fields, ...times, id, requestId, after }).slice(0, -1)},"value":${value}}`;
    if (new TextEncoder().encode(text).length > FRAME_BYTES_MAX) {
      return this.#end(entry, localError("PAYLOAD_TOO_LARGE", "The request was not sent: an argument may have at most 1 MiB."));
    }
    entry.id = id;
    this.#inFlight.set(id, entry);
    this.#connection.send(text);
  }

  #receive(id: number, frame: Frame): void {
    const entry = this.#inFlight.get(id);
    if (entry === undefined) {
      return;
    }
    if (frame.op === "error") {
      return this.#retryOrFail(entry, frame);
    }
    if (frame.op === "result") {
      this.#endAttempt(entry, false);
      this.#end(entry);
    }
    entry.failures = 0;
    notify(() => entry.request.receive(frame));
    if (entry.request.isComplete) {
      this.#end(entry);
    }
  }

  #retryOrFail(entry: Entry, error: ErrorFields): void {
    const { timeoutMs = Infinity, hasOutput } = entry.request;
    const delay = (error.retryAfterMs ?? 0) + backoff(entry.failures);
    const isFinal = error.retry === "never" || hasOutput;
    this.#endAttempt(entry, error.retry === "same-id");
    // Only the first call of an actor backs off. Otherwise each call's delay would grow while the earlier ones make progress.
    if (!error.fromActor && (error.reason === "OUT_OF_ORDER" || (!isFinal && this.#hasEarlier(entry)))) {
      entry.waitsForEarlier = true;
      this.#sendSoon();
    } else if (isFinal || Date.now() + delay >= entry.startedAt + timeoutMs) {
      this.#end(entry, error);
    } else {
      if (error.fromActor) {
        // The action has run in its position and asked for a retry, which may succeed only after a later call.
        delete entry.request.orderKey;
        this.#sendSoon();
      }
      entry.failures++;
      entry.retryTimer = setTimeout(() => {
        entry.retryTimer = undefined;
        this.#sendSoon();
      }, delay);
    }
  }

  #hasEarlier(entry: Entry): boolean {
    const { orderKey } = entry.request;
    return orderKey !== undefined && [...this.#entries].find(({ request }) => request.orderKey === orderKey) !== entry;
  }

  #disconnected(state: ConnectionStatus["state"], error: ErrorFields): void {
    // Callbacks may start new requests, which this error does not concern.
    const entries = [...this.#entries];
    this.#inFlight.forEach((entry) => this.#endAttempt(entry, true));
    this.#setStatus({ state, error: new CallboardError(error) });
    for (const entry of entries) {
      if (state !== "reconnecting") {
        this.#end(entry, error);
      } else if (entry.request.hasOutput) {
        this.#end(entry, localError("STREAM_INTERRUPTED", `The stream is incomplete. ${error.message}`, "same-id"));
      }
    }
  }

  #timeOut(entry: Entry): void {
    const message = `No reply within ${entry.request.timeoutMs} ms. ${this.status.error?.message ?? ""}`;
    this.#end(entry, localError("DEADLINE_EXCEEDED", message.trim(), "safe"));
  }

  #endAttempt(entry: Entry, isUncertain: boolean): void {
    this.#inFlight.delete(entry.id);
    entry.id = 0;
    entry.mayHaveRun ||= isUncertain;
  }

  #end(entry: Entry, error?: ErrorFields): void {
    if (!this.#entries.delete(entry)) {
      return;
    }
    clearTimeout(entry.retryTimer);
    clearTimeout(entry.deadlineTimer);
    if (entry.id !== 0) {
      this.#connection.send(`{"op":"cancel","id":${entry.id}}`);
      this.#endAttempt(entry, true);
    }
    this.#sendSoon();
    if (error !== undefined) {
      const { requestId } = entry.request;
      const mayHaveRun = entry.mayHaveRun && requestId !== undefined && !error.fromActor;
      const advice = mayHaveRun && error.retry === "safe" ? ({ retry: "same-id" } as const) : {};
      notify(() => entry.request.fail(new CallboardError({ ...error, ...advice, requestId, mayHaveRun })));
    }
  }

  #setStatus(status: ConnectionStatus): void {
    this.status = status;
    this.listeners.forEach((listener) => notify(() => listener(this.status)));
  }
}
