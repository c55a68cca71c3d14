/**
 * Detects when the web servers of this process have finished. Their last requests may still call actors, so the host
 * drains after them. Node's diagnostics channels report the connections and requests of every server, regardless of
 * framework.
 */
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import type { ServerResponse } from "node:http";
import type { Server, Socket } from "node:net";
import { setTimeout } from "node:timers/promises";

/**
 * How long to wait for a server to stop listening. A server that takes longer, such as a metrics endpoint, is assumed
 * not to be shutting down.
 */
const STOP_LISTENING_MS_MAX = 5_000;
const POLL_MS = 25;

/** Tracks the connections and requests of this process's servers, from construction until `close`. */
export class WebServers {
  readonly #sockets = new Set<Socket & { readonly server?: Server }>();
  /**
   * The open responses, grouped by connection so that they can be removed when the connection ends. A pipelined
   * response gets no "close" event of its own when its connection ends.
   */
  readonly #responses = new Map<Socket, Set<ServerResponse>>();
  readonly #channels = Object.entries({
    "net.server.socket": (message: unknown) => keepWhileOpen(this.#sockets, (message as { socket: Socket }).socket),
    "http.server.request.start": (message: unknown) => this.#track(message as { socket: Socket; response: ServerResponse }),
  });

  constructor() {
    this.#channels.forEach(([name, listener]) => subscribe(name, listener));
  }

  /**
   * Waits until the requests that are unanswered now have completed, and until the servers that the program closes have
   * no connections left. Returns false on timeout. Call it before the program's own signal listeners run.
   *
   * @param mayClose True if the program listens for the signal, and so may close its servers.
   */
  async finished(mayClose: boolean, timeoutMs: number): Promise<boolean> {
    const listening = listeningServers();
    // Skip responses that have started: they may be live feeds, which end only when their server is closed.
    const unanswered = new Set(this.#openResponses().filter(({ headersSent }) => !headersSent));
    const beganMs = performance.now();
    const isBusy = (waitedMs: number): boolean =>
      this.#openResponses().some((response) => unanswered.has(response)) ||
      [...this.#sockets].some(({ server }) => server?.listening === false) ||
      (mayClose && listening > 0 && listeningServers() >= listening && waitedMs < Math.min(STOP_LISTENING_MS_MAX, timeoutMs));
    while (isBusy(performance.now() - beganMs)) {
      if (performance.now() - beganMs >= timeoutMs) {
        return false;
      }
      await setTimeout(POLL_MS);
    }
    return true;
  }

  /** Stops tracking. */
  close(): void {
    this.#channels.forEach(([name, listener]) => unsubscribe(name, listener));
  }

  #track({ socket, response }: { socket: Socket; response: ServerResponse }): void {
    let open = this.#responses.get(socket);
    if (open === undefined) {
      this.#responses.set(socket, (open = new Set()));
      socket.once("close", () => this.#responses.delete(socket));
    }
    keepWhileOpen(open, response);
  }

  #openResponses(): ServerResponse[] {
    return [...this.#responses.values()].flatMap((open) => [...open]);
  }
}

function keepWhileOpen<T extends NodeJS.EventEmitter>(open: Set<T>, one: T): void {
  open.add(one);
  one.once("close", () => open.delete(one));
}

function listeningServers(): number {
  return process.getActiveResourcesInfo().filter((kind) => /^(?:TCP|Pipe)ServerWrap$/i.test(kind)).length;
}
