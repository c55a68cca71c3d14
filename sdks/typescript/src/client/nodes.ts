/**
 * Selects the configured node to use. Any node accepts any call, so a client uses one node until it becomes
 * unavailable, and then fails over to the next. Each client starts at a random node, which spreads the load.
 */
import type { CallboardError } from "../errors.js";
import { CONNECTION_LOST } from "./status.js";

/** Error reasons that indicate a problem with one node, so another node may succeed. */
const FAILOVER_REASONS: ReadonlySet<string> = new Set([
  CONNECTION_LOST,
  "SHUTTING_DOWN",
  "LEASE_LOST",
  "NOT_OWNER",
  "STORE_UNAVAILABLE",
]);

/** Returns true if the error indicates a problem with the node that returned it. */
export function isNodeFailure(error: CallboardError): boolean {
  return !error.fromActor && FAILOVER_REASONS.has(error.reason);
}

/** The configured nodes of a client, with their connections and the node currently in use. */
export class Nodes<T> {
  readonly #addresses: readonly string[];
  readonly #open: (address: string, failover: boolean) => T;
  readonly #opened = new Map<string, T>();
  #current: number;

  /** @param open Opens the connection to a node, when it is first needed. */
  constructor(addresses: readonly string[], open: (address: string, failover: boolean) => T) {
    this.#addresses = addresses;
    this.#open = open;
    this.#current = Math.floor(Math.random() * this.#addresses.length);
  }

  /** The address of the node in use. */
  get address(): string {
    return this.#addresses[this.#current] as string;
  }

  /** The connection to the node in use, if one was opened. */
  get current(): T | undefined {
    return this.#opened.get(this.address);
  }

  /**
   * Returns the connection to the current node. Opens a new connection unless an existing one passes the `usable`
   * check.
   */
  connection(usable: (opened: T) => boolean = () => true): T {
    const { address } = this;
    const opened = this.#opened.get(address);
    if (opened !== undefined && usable(opened)) {
      return opened;
    }
    const newConnection = this.#open(address, this.#addresses.length > 1);
    this.#opened.set(address, newConnection);
    return newConnection;
  }

  /** Discards a connection, so that the next call opens a new one. Returns false if it was already discarded. */
  forget(address: string, opened: T): boolean {
    return this.#opened.get(address) === opened && this.#opened.delete(address);
  }

  /** Fails over to the next node if `error` indicates a problem with the node at `address`. */
  failed(address: string, error: CallboardError): void {
    // Many calls fail together when a node goes down. Only the first failure advances to the next node.
    if (address === this.address && isNodeFailure(error)) {
      this.#current = (this.#current + 1) % this.#addresses.length;
    }
  }

  /** Every connection that was opened, for closing. */
  get opened(): Iterable<T> {
    return this.#opened.values();
  }
}
