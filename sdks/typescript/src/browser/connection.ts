/** Keeps one WebSocket open: authenticates, detects a dead connection, and reconnects. */
import { toMillis } from "../duration.js";
import { type ErrorFields, localError } from "./errors.js";
import { parse } from "./json.js";
import type { ConnectOptions, WebSocketLike } from "./types.js";

const BACKOFF_MIN_MS = 100;
const BACKOFF_MAX_MS = 5_000;
const HEARTBEAT_DEFAULT_MS = 15_000;

/** A frame from the node. Only the fields of its `op` are present. */
export interface Frame extends ErrorFields {
  op: "welcome" | "pong" | "result" | "message" | "subscribed" | "missed" | "error";
  id?: number;
  value: unknown;
  resume: string;
  messageId: string;
  messages: number;
}

/** The events of a connection. */
export interface ConnectionEvents {
  opened(): void;
  received(id: number, frame: Frame): void;
  /** If `isFinal`, the node rejected the credentials, and the connection is not reopened. */
  lost(error: ErrorFields, isFinal: boolean): void;
}

/** Returns the delay before a retry. It is random, so that the clients of a failed node do not return all at once. */
export function backoff(failures: number): number {
  return Math.min(BACKOFF_MIN_MS * 2 ** failures, BACKOFF_MAX_MS) * (0.5 + Math.random() / 2);
}

/** The state of one attempt to connect. */
interface Attempt {
  socket?: WebSocketLike;
  openedAt?: number;
  /** The number of heartbeat intervals that have ended since the last frame. */
  silence: number;
}

/** The connection of one client. */
export class Connection {
  readonly #options: ConnectOptions;
  readonly #events: ConnectionEvents;
  readonly #heartbeatMs: number;
  #attempt: Attempt | undefined;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #failures = 0;
  #needsNewToken = false;

  constructor(options: ConnectOptions, events: ConnectionEvents) {
    this.#options = options;
    this.#events = events;
    this.#heartbeatMs = toMillis(options.heartbeat ?? 0) || HEARTBEAT_DEFAULT_MS;
  }

  open(): void {
    const attempt: Attempt = { silence: 0 };
    this.#attempt = attempt;
    this.#watch(attempt);
    this.#dial(attempt).catch((cause: unknown) => this.#lose(attempt, { ...this.#lostError(String(cause)), cause }));
  }

  send(text: string): void {
    this.#attempt?.socket?.send(text);
  }

  close(): void {
    const socket = this.#attempt?.socket;
    this.#attempt = undefined;
    clearTimeout(this.#timer);
    socket?.close();
  }

  async #dial(attempt: Attempt): Promise<void> {
    const { server, system, token: source, WebSocket: custom } = this.#options;
    const token = await (typeof source === "function" ? source({ refresh: this.#needsNewToken }) : source);
    if (attempt !== this.#attempt) {
      return;
    }
    const page = globalThis as unknown as { location?: { href: string }; WebSocket: NonNullable<typeof custom> };
    const url = new URL(`${server.replace(/\/$/, "")}/v1/socket`, page.location?.href);
    const socket = new (custom ?? page.WebSocket)(url.href.replace(/^http/, "ws"));
    const onClose = (): void => this.#lose(attempt, this.#lostError("the node is unreachable, or does not allow this origin"));
    attempt.socket = socket;
    socket.addEventListener("open", () => socket.send(JSON.stringify({ op: "hello", token, system })));
    socket.addEventListener("close", onClose);
    socket.addEventListener("error", onClose);
    socket.addEventListener("message", ({ data }) => {
      if (attempt === this.#attempt) {
        this.#receive(attempt, parse(String(data)) as Frame);
      }
    });
  }

  #receive(attempt: Attempt, frame: Frame): void {
    attempt.silence = 0;
    if (frame.id !== undefined) {
      this.#events.received(frame.id, frame);
    } else if (frame.op === "error") {
      this.#lose(attempt, frame);
    } else if (frame.op === "welcome") {
      attempt.openedAt = Date.now();
      this.#needsNewToken = false;
      this.#events.opened();
    }
  }

  /** Counts intervals instead of reading the clock, because a background tab's timers run late. */
  #watch(attempt: Attempt): void {
    this.#timer = setTimeout(() => {
      if (attempt.silence++ > 0) {
        return this.#lose(attempt, this.#lostError("timed out"));
      }
      if (attempt.openedAt !== undefined) {
        this.send('{"op":"ping"}');
      }
      this.#watch(attempt);
    }, this.#heartbeatMs);
  }

  #lose(attempt: Attempt, error: ErrorFields): void {
    if (attempt !== this.#attempt) {
      return;
    }
    this.close();
    const isRejected = error.retry === "never";
    const isFinal = isRejected && attempt.openedAt === undefined && this.#needsNewToken;
    this.#needsNewToken ||= isRejected;
    // Only a connection that lasted resets the backoff, or a node that closes each socket would cause a busy loop.
    if (Date.now() - (attempt.openedAt ?? Infinity) > BACKOFF_MAX_MS) {
      this.#failures = 0;
    }
    if (!isFinal) {
      this.#timer = setTimeout(() => this.open(), backoff(this.#failures++));
    }
    this.#events.lost(error, isFinal);
  }

  #lostError(why: string): ErrorFields {
    return localError("CONNECTION_LOST", `The connection to ${this.#options.server} failed: ${why}.`, "safe");
  }
}
