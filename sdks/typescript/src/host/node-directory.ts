/**
 * Decides which addresses a host connects to: the configured ones and, in cluster mode, those that nodes advertise. It
 * does no I/O; the `ConnectionManager` opens and closes the connections.
 *
 * A node with several addresses gets one session, through the address that reached it first. So a configured address
 * also works when the node's advertised address is unreachable from this host. Wherever this module takes or returns an
 * address, it may be the route of a probe; see `NodeSearch`.
 */
import { addressOf, NodeSearch } from "./node-search.js";

/** A node's entry in a Welcome or Topology frame. */
export interface Member {
  readonly nodeId: bigint;
  readonly address: string;
}

/** Tracks the cluster's nodes and the addresses that reach them. */
export class NodeDirectory {
  readonly #configured: readonly string[];
  readonly #discovers: boolean;
  readonly #members = new Map<bigint, string>();
  /** Nodes that a Topology frame removed. A Welcome with an outdated list of nodes must not add them again. */
  readonly #departed = new Set<bigint>();
  /** The node that last responded at each address. */
  readonly #nodeByAddress = new Map<string, bigint>();
  /** The address of each node's current session. */
  readonly #sessionAddresses = new Map<bigint, string>();
  /** The address of each node's most recent session. It is tried first when that session is lost. */
  readonly #lastAddresses = new Map<bigint, string>();
  /** Addresses at which the last connection attempt failed. */
  readonly #failing = new Set<string>();
  readonly #search = new NodeSearch();
  #live = 0;
  #version = 0n;

  /** @param discovers False to use only the configured addresses. */
  constructor(configured: readonly string[], discovers: boolean) {
    this.#configured = configured;
    this.#discovers = discovers;
  }

  /**
   * Records a Welcome from the node at an address. Returns false if that node already has a session at another address.
   */
  welcomed(address: string, nodeId: bigint, nodes: readonly Member[]): boolean {
    this.#failing.delete(address);
    const before = this.#nodeByAddress.get(address);
    if (before !== undefined && before !== nodeId && this.#lastAddresses.get(before) === address) {
      this.#lastAddresses.delete(before);
    }
    this.#search.finished(address);
    if (address === addressOf(address)) {
      this.#nodeByAddress.set(address, nodeId);
    }
    const holder = this.#sessionAddresses.get(nodeId);
    if (this.#discovers && nodeId !== 0n && holder !== undefined && holder !== address) {
      this.#search.duplicates.add(address);
      return false;
    }
    if (this.#live === 0 && nodes.length > 0) {
      // Forget the known members: the host had no other session, so it may have missed updates.
      this.#members.clear();
      this.#search.resetBackoff();
    }
    this.#live += 1;
    if (nodeId !== 0n) {
      this.#sessionAddresses.set(nodeId, address);
      this.#lastAddresses.set(nodeId, address);
    }
    // A Welcome may be older than the last Topology, so after one it adds only unknown nodes.
    for (const node of nodes) {
      if (this.#version === 0n || !(this.#members.has(node.nodeId) || this.#departed.has(node.nodeId))) {
        this.#join(node);
      }
    }
    return true;
  }

  /** Updates the membership from a version of the cluster view. Ignores versions older than the latest one seen. */
  topology(version: bigint, nodes: readonly Member[]): void {
    if (version < this.#version || nodes.length === 0) {
      return;
    }
    this.#version = version;
    this.#search.resetBackoff();
    const departed = new Set(this.#members.keys());
    for (const node of nodes) {
      departed.delete(node.nodeId);
      this.#departed.delete(node.nodeId);
      this.#join(node);
    }
    for (const nodeId of departed) {
      this.#members.delete(nodeId);
      this.#departed.add(nodeId);
    }
  }

  /** Records the end of a session that had received a Welcome. */
  closed(address: string): void {
    this.#live -= 1;
    for (const [nodeId, held] of this.#sessionAddresses) {
      if (held === address) {
        this.#sessionAddresses.delete(nodeId);
      }
    }
    this.#search.duplicates.clear();
    if (this.#live === 0) {
      // Reset the version, because the next node to respond may belong to a new cluster, whose view versions start
      // over.
      this.#version = 0n;
      this.#departed.clear();
    }
  }

  /** Records a failed connection attempt. */
  failed(address: string): void {
    this.#search.finished(address);
    if (address === addressOf(address)) {
      this.#failing.add(address);
    }
  }

  /** True while a member has no session. The caller must then schedule a `tick`. */
  get searching(): boolean {
    return this.#discovers && [...this.#members.keys()].some((nodeId) => !this.#sessionAddresses.has(nodeId));
  }

  /** Advances the search. An address that exactly one node advertises is not a load balancer. */
  tick(): void {
    if (this.searching) {
      const advertised = [...this.#members.values()];
      const balancers = this.#configured.filter((address) => advertised.filter((own) => own === address).length !== 1);
      this.#search.tick(balancers, advertised.length);
    } else {
      this.#search.resetBackoff();
    }
  }

  /** Returns true if the address was configured, as opposed to advertised by a node. */
  isConfigured(address: string): boolean {
    return this.#configured.includes(address);
  }

  /** Returns the addresses that should have a session. */
  wanted(): ReadonlySet<string> {
    if (!this.#discovers) {
      return new Set(this.#configured);
    }
    const advertised = new Set(this.#members.values());
    const wanted = new Set<string>();
    for (const address of this.#configured) {
      const server = this.#preferredAddress(this.#nodeByAddress.get(address), advertised);
      if (server === undefined || server === address) {
        wanted.add(address);
      }
    }
    for (const [nodeId, address] of this.#members) {
      const preferred = this.#preferredAddress(nodeId, advertised);
      if (preferred !== undefined || !this.#search.duplicates.has(address)) {
        wanted.add(preferred ?? address);
      }
    }
    if (this.#search.probe !== undefined) {
      wanted.add(this.#search.probe);
    }
    return wanted;
  }

  /** Returns the address to use for a node, or undefined if all of its addresses may be tried. */
  #preferredAddress(nodeId: bigint | undefined, advertised: ReadonlySet<string>): string | undefined {
    if (nodeId === undefined || nodeId === 0n) {
      return undefined;
    }
    const sessionAddress = this.#sessionAddresses.get(nodeId);
    if (sessionAddress !== undefined) {
      return sessionAddress;
    }
    const last = this.#lastAddresses.get(nodeId);
    const tried = last !== undefined && !this.#failing.has(last) && (advertised.has(last) || this.isConfigured(last));
    return tried ? last : undefined;
  }

  #join({ nodeId, address }: Member): void {
    if (address !== "") {
      this.#members.set(nodeId, address);
    }
  }
}
