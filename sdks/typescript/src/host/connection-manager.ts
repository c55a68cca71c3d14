/**
 * Manages a host's connections: one to every node of the cluster or, in sidecar mode, one to the configured node. A
 * failure of one node does not affect the sessions with other nodes.
 */
import type { CallboardError } from "../errors.js";
import type { Topology, Welcome } from "../gen/callboard/host/v1/host_pb.js";
import { pause } from "../wire/backoff.js";
import type { ChannelFactory } from "../wire/channel-factory.js";
import type { Attempt } from "../workflow/attempt.js";
import { AttemptRegistry } from "./attempt-registry.js";
import type { ConnectionEvents } from "./node-connection.js";
import { NodeConnection } from "./node-connection.js";
import { NodeDirectory } from "./node-directory.js";
import { TICK_MS } from "./node-search.js";
import type { SessionConfig } from "./session.js";

/** How often a draining host checks whether its steps have ended. */
const DRAIN_POLL_MS = 10;
/** How long a stopped host tries to report a step that has ended late. */
const LATE_REPORT_MAX_MS = 10_000;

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
  /** The number of connected workers. Set only if the host has several. */
  readonly workers?: number;
}

/** The configuration of a `ConnectionManager`. */
export interface ConnectionManagerConfig extends SessionConfig {
  readonly access: ChannelFactory;
  readonly mode: HostMode;
  /** The maximum number of concurrent turns across all sessions. */
  readonly credits: number;
  readonly drainMs: number;
  /** Called when the result of `health` may change. */
  readonly changed?: () => void;
}

/** Keeps a host connected to its nodes, and divides its credits (the limit on concurrent turns) among them. */
export class ConnectionManager implements ConnectionEvents {
  /** Resolves when the types are first registered. The promise fails if a node rejects the types. */
  readonly ready: Promise<void>;
  /** Resolves when the last session has ended. */
  readonly closed: Promise<void>;

  readonly #config: ConnectionManagerConfig;
  readonly #directory: NodeDirectory;
  readonly #connections = new Map<string, NodeConnection>();
  /** Connections that were removed and are finishing their running turns. */
  readonly #draining = new Set<NodeConnection>();
  #nextTick: NodeJS.Timeout | undefined;
  #everRegistered = false;
  /** Set once the host drains. It reconnects until `#stopping`. */
  #drain: { readonly permanent: boolean } | undefined;
  #stopping = false;
  /** The connections that report steps after this host has stopped. */
  #late: ConnectionManager | undefined;
  #becomeReady!: () => void;
  #failReady!: (error: Error) => void;
  #becomeClosed!: () => void;

  constructor(config: ConnectionManagerConfig) {
    const { addresses } = config.access;
    if (config.mode === "sidecar" && addresses.length > 1) {
      throw new TypeError(`A sidecar host serves one node, but it was given ${addresses.join(", ")}.`);
    }
    this.#config = config;
    this.#directory = new NodeDirectory(addresses, config.mode === "cluster");
    this.ready = new Promise((resolve, reject) => {
      this.#becomeReady = resolve;
      this.#failReady = reject;
    });
    this.ready.catch(() => undefined);
    this.closed = new Promise((resolve) => {
      this.#becomeClosed = resolve;
    });
    this.#reconcile();
  }

  /** True while at least one node can send turns. */
  get connected(): boolean {
    return this.#drain === undefined && [...this.#connections.values()].some((link) => link.connected);
  }

  /** Returns the current connection status. */
  health(): HostHealth {
    const links = this.#drain ? [] : [...this.#connections.values()];
    const nodes = links.filter((link) => link.connected).map(({ address }) => address);
    const problems = links.map(({ address, problem }) => `no session with ${address}: ${problem}`).join("; ");
    const reason = this.#drain ? "the host is shutting down" : nodes.length === 0 ? problems : undefined;
    return { connected: nodes.length > 0, nodes, reason };
  }

  /** Stops gracefully: accepts no new turns, and waits up to the drain timeout for running turns and steps. */
  async stop(permanent: boolean): Promise<void> {
    if (this.#drain === undefined) {
      this.#drain = { permanent };
      const deadline = performance.now() + this.#config.drainMs;
      while (this.#config.workflows.size > 0 && !this.#drainSteps(permanent) && performance.now() < deadline) {
        await pause(DRAIN_POLL_MS, undefined);
      }
      if (this.#config.attempts.delaysDrain) {
        await this.#config.attempts.abortAndFlush();
      }
      this.#stopping = true;
      clearTimeout(this.#nextTick);
      const links = [...this.#connections.values()];
      this.#connections.clear();
      links.forEach((link) => this.#draining.add(link));
      links.forEach((link) => link.stop(Math.max(0, deadline - performance.now()), permanent));
      this.#closeIfDone();
    }
    return this.closed;
  }

  /** Asks all nodes to stop sending turns. Returns true if no step runs, and none can start. */
  #drainSteps(permanent: boolean): boolean {
    const busy = [...this.#connections.values()].filter((link) => !link.requestDrain(permanent));
    return busy.length === 0 && !this.#config.attempts.delaysDrain;
  }

  /**
   * Reconnects to report a body that has outlived the host, so that its undo runs after its effect. Staying connected
   * instead would keep the process alive for a promise that never settles.
   */
  #reportLate(attempt: Attempt): void {
    if (this.#late === undefined || this.#late.#stopping) {
      this.#late = new ConnectionManager({ ...this.#config, attempts: new AttemptRegistry(), drainMs: LATE_REPORT_MAX_MS, changed: () => {} });
    }
    this.#late.#config.attempts.add(attempt);
    void this.#late.stop(this.#drain?.permanent ?? false);
  }

  // === connection events ===

  /** @internal */
  credits(): number {
    return this.#share(this.#live() + 1);
  }

  /** @internal */
  welcomed(link: NodeConnection, { nodeId, nodes }: Welcome): boolean {
    const serves = this.#directory.welcomed(link.route, nodeId, nodes);
    if (!serves) {
      this.#connections.delete(link.route);
      this.#draining.add(link);
    }
    // Defer, so that the connection is marked as live before the credits are redistributed.
    queueMicrotask(() => this.#reconcile());
    return serves;
  }

  /** @internal */
  topology({ viewVersion, nodes }: Topology): void {
    this.#directory.topology(viewVersion, nodes);
    this.#reconcile();
  }

  /** @internal */
  registered(): void {
    this.#everRegistered = true;
    this.#becomeReady();
    this.#config.changed?.();
  }

  /** @internal */
  lost(link: NodeConnection, answered: boolean): void {
    if (answered) {
      this.#directory.closed(link.route);
    } else if (this.#connections.get(link.route) === link) {
      this.#directory.failed(link.route);
    }
    this.#reconcile();
  }

  /** @internal */
  refused(error: CallboardError): boolean {
    this.#config.changed?.();
    if (this.#everRegistered || this.#stopping) {
      // Keep retrying, because a node has accepted these types before. The rejecting node may run another version, and
      // its replacement may accept them.
      return this.#stopping;
    }
    this.#failReady(error);
    void this.stop(false);
    return true;
  }

  /** @internal */
  ended(link: NodeConnection): void {
    this.#draining.delete(link);
    this.#closeIfDone();
  }

  // === reconciliation ===

  /** Opens and closes connections to match the directory's target addresses, then redistributes the credits. */
  #reconcile(): void {
    if (this.#stopping) {
      return;
    }
    this.#config.changed?.();
    if (this.#drain !== undefined) {
      this.#drainSteps(this.#drain.permanent);
    }
    const routes = this.#directory.wanted();
    for (const [route, link] of this.#connections) {
      if (!routes.has(route)) {
        this.#connections.delete(route);
        this.#draining.add(link);
        link.stop(this.#config.drainMs, false);
      }
    }
    for (const route of routes) {
      if (!this.#connections.has(route)) {
        const link = new NodeConnection(route, this.#config, this.#config.access, this);
        this.#connections.set(route, link);
        link.start();
      }
    }
    if (this.#directory.searching) {
      // The delay is random, so that hosts do not all probe at the same moment.
      this.#nextTick ??= setTimeout(() => this.#tick(), TICK_MS * (0.5 + Math.random()));
    }
    const share = this.#share(Math.max(1, this.#live()));
    for (const link of this.#connections.values()) {
      if (link.live) {
        link.setCredits(share);
      }
    }
  }

  #tick(): void {
    this.#nextTick = undefined;
    this.#directory.tick();
    this.#reconcile();
  }

  #live(): number {
    return [...this.#connections.values()].filter((link) => link.live).length;
  }

  #share(sessions: number): number {
    return Math.max(1, Math.floor(this.#config.credits / sessions));
  }

  #closeIfDone(): void {
    if (this.#stopping && this.#draining.size === 0) {
      this.#failReady(new Error("The host was stopped before its actor types were registered."));
      this.#config.attempts.close((attempt) => this.#reportLate(attempt));
      this.#becomeClosed();
    }
  }
}
