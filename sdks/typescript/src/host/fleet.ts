/**
 * Manages a host's connections: one to every node of the cluster or, in sidecar mode, one to the configured node. A
 * failure of one node does not affect the sessions with other nodes.
 */
import type { CallboardError } from "../errors.js";
import type { Topology, Welcome } from "../gen/callboard/host/v1/host_pb.js";
import type { Access } from "../wire/access.js";
import type { LinkEvents } from "./link.js";
import { Link } from "./link.js";
import { Roster } from "./roster.js";
import type { SessionConfig } from "./session.js";

/** Which nodes a host serves: all nodes of the cluster, or only the configured one. */
export type HostMode = "cluster" | "sidecar";

/** Whether a host can currently receive turns. Use it for a readiness probe. */
export interface HostHealth {
  /** True while the host has a session with at least one node. */
  readonly connected: boolean;
  /** The host:port of each node that the host has a session with. */
  readonly nodes: readonly string[];
  /** Why the host has no session; undefined if it is connected. */
  readonly reason: string | undefined;
}

/** The configuration of a `ConnectionManager`. */
export interface FleetConfig extends SessionConfig {
  readonly access: Access;
  readonly mode: HostMode;
  /** The maximum number of concurrent turns across all sessions. */
  readonly credits: number;
  readonly drainMs: number;
}

/** Keeps a host connected to its nodes, and divides its credits among them. */
export class Fleet implements LinkEvents {
  /** Resolves when the types are first registered. Rejects if a node rejects them. */
  readonly ready: Promise<void>;
  /** Resolves when the last session has ended. */
  readonly closed: Promise<void>;

  readonly #config: FleetConfig;
  readonly #roster: Roster;
  readonly #links = new Map<string, Link>();
  /** Connections that were removed and are finishing their running turns. */
  readonly #leaving = new Set<Link>();
  #everRegistered = false;
  #stopping = false;
  #becomeReady!: () => void;
  #failReady!: (error: Error) => void;
  #becomeClosed!: () => void;

  constructor(config: FleetConfig) {
    const { addresses } = config.access;
    if (config.mode === "sidecar" && addresses.length > 1) {
      throw new TypeError(`A sidecar host serves one node, but it was given ${addresses.join(", ")}.`);
    }
    this.#config = config;
    this.#roster = new Roster(addresses, config.mode === "cluster");
    this.ready = new Promise((resolve, reject) => {
      this.#becomeReady = resolve;
      this.#failReady = reject;
    });
    this.ready.catch(() => undefined);
    this.closed = new Promise((resolve) => {
      this.#becomeClosed = resolve;
    });
    this.#adjust();
  }

  /** True while at least one node can send turns. */
  get connected(): boolean {
    return [...this.#links.values()].some((link) => link.connected);
  }

  /** Returns the current connection status. */
  health(): HostHealth {
    const links = [...this.#links.values()];
    const nodes = links.filter((link) => link.connected).map(({ address }) => address);
    const problems = links.map(({ address, problem }) => `no session with ${address}: ${problem}`).join("; ");
    const reason = this.#stopping ? "the host is shutting down" : nodes.length === 0 ? problems : undefined;
    return { connected: nodes.length > 0, nodes, reason };
  }

  /** Stops gracefully: accepts no new turns, and waits up to the drain timeout for running turns. */
  async stop(permanent: boolean): Promise<void> {
    if (!this.#stopping) {
      this.#stopping = true;
      const links = [...this.#links.values()];
      this.#links.clear();
      links.forEach((link) => this.#leaving.add(link));
      links.forEach((link) => link.stop(this.#config.drainMs, permanent));
      this.#closeIfDone();
    }
    return this.closed;
  }

  // === connection events ===

  /** @internal */
  credits(): number {
    return this.#share(this.#live() + 1);
  }

  /** @internal */
  welcomed(link: Link, { nodeId, nodes }: Welcome): boolean {
    const serves = this.#roster.welcomed(link.address, nodeId, nodes);
    if (!serves) {
      this.#links.delete(link.address);
      this.#leaving.add(link);
    }
    // Defer, so that the connection is marked as live before the credits are redistributed.
    queueMicrotask(() => this.#adjust());
    return serves;
  }

  /** @internal */
  topology({ viewVersion, nodes }: Topology): void {
    this.#roster.topology(viewVersion, nodes);
    this.#adjust();
  }

  /** @internal */
  registered(): void {
    this.#everRegistered = true;
    this.#becomeReady();
  }

  /** @internal */
  lost(link: Link, answered: boolean): void {
    if (answered) {
      this.#roster.closed(link.address);
    } else if (this.#links.get(link.address) === link) {
      this.#roster.failed(link.address);
    }
    this.#adjust();
  }

  /** @internal */
  refused(error: CallboardError): boolean {
    if (this.#everRegistered || this.#stopping) {
      // The types were registered before. This node may run another version and accept them once it is replaced, so
      // keep retrying.
      return this.#stopping;
    }
    this.#failReady(error);
    void this.stop(false);
    return true;
  }

  /** @internal */
  ended(link: Link): void {
    this.#leaving.delete(link);
    this.#closeIfDone();
  }

  // === reconciliation ===

  /** Opens and closes connections to match the directory's target addresses, then redistributes the credits. */
  #adjust(): void {
    if (this.#stopping) {
      return;
    }
    const wanted = this.#roster.wanted();
    for (const [address, link] of this.#links) {
      if (!wanted.has(address)) {
        this.#links.delete(address);
        this.#leaving.add(link);
        link.stop(this.#config.drainMs, false);
      }
    }
    for (const address of wanted) {
      if (!this.#links.has(address)) {
        const link = new Link(address, this.#config, this.#config.access, this);
        this.#links.set(address, link);
        link.start();
      }
    }
    const share = this.#share(Math.max(1, this.#live()));
    for (const link of this.#links.values()) {
      if (link.live) {
        link.setCredits(share);
      }
    }
  }

  #live(): number {
    return [...this.#links.values()].filter((link) => link.live).length;
  }

  #share(sessions: number): number {
    return Math.max(1, Math.floor(this.#config.credits / sessions));
  }

  #closeIfDone(): void {
    if (this.#stopping && this.#leaving.size === 0) {
      this.#failReady(new Error("The host was stopped before its actor types were registered."));
      this.#becomeClosed();
    }
  }
}
