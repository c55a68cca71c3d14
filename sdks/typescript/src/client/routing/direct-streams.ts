/** The direct streams of one client, and its backoff from nodes whose streams have failed. */
import type { ChannelFactory } from "../../wire/channel-factory.js";
import { CONNECT_TIMEOUT_MS } from "../../wire/channel.js";
import { checkReachable } from "../../wire/stalled-sockets.js";
import { DirectStream } from "./direct-stream.js";
import type { Owner } from "./table.js";

/** The maximum number of direct streams, including those that are connecting or finishing their calls. */
const DIRECT_STREAMS_MAX = 128;
/** The first and the longest delay before a node is tried again. Jitter shortens a delay by up to a quarter. */
const BACKOFF_MS_MIN = 1_000;
const BACKOFF_MS_MAX = 60_000;
const JITTER = 0.25;

interface NodeState {
  readonly owner: Owner;
  stream: DirectStream | undefined;
  backoffMs: number;
  notBeforeMs: number;
}

/** Opens direct streams on demand. */
export class DirectStreams {
  readonly #access: ChannelFactory;
  /** Has at most one entry for each node of the routing table. */
  readonly #nodes = new Map<bigint, NodeState>();
  readonly #open = new Set<DirectStream>();
  /** The functions that cancel the reachability checks in progress. */
  readonly #checks = new Map<NodeState, () => void>();

  constructor(access: ChannelFactory) {
    this.#access = access;
  }

  /** Returns the stream to a node if it is ready. Otherwise, may start to open one for later calls. */
  ready(owner: Owner): DirectStream | undefined {
    let node = this.#nodes.get(owner.nodeId);
    if (node === undefined) {
      node = { owner, stream: undefined, backoffMs: 0, notBeforeMs: 0 };
      this.#nodes.set(owner.nodeId, node);
    }
    if (node.stream === undefined && !this.#checks.has(node) && performance.now() >= node.notBeforeMs) {
      this.#check(node);
    }
    return node.stream?.takesCalls() === true ? node.stream : undefined;
  }

  /** Forgets the nodes that `keep` rejects, and retires their streams. */
  retain(keep: (owner: Owner) => boolean): void {
    for (const node of this.#nodes.values()) {
      if (!keep(node.owner)) {
        this.#nodes.delete(node.owner.nodeId);
        this.#cancelCheck(node);
        node.stream?.retire();
      }
    }
  }

  /** Closes all streams. Their calls fail. */
  close(): void {
    this.#open.forEach((stream) => stream.close());
    this.#nodes.forEach((node) => this.#cancelCheck(node));
  }

  /** Connects to a node if it is reachable. Clients outside the cluster's network often cannot reach any. */
  #check(node: NodeState): void {
    if (this.#open.size + this.#checks.size >= DIRECT_STREAMS_MAX) {
      return;
    }
    const finishCheck = (isReachable: boolean): void => {
      this.#checks.delete(node);
      if (isReachable) {
        this.#connect(node);
      } else {
        backOff(node, false);
      }
    };
    try {
      this.#checks.set(node, checkReachable(node.owner.address, CONNECT_TIMEOUT_MS, finishCheck));
    } catch {
      finishCheck(false);
    }
  }

  #cancelCheck(node: NodeState): void {
    this.#checks.get(node)?.();
    this.#checks.delete(node);
  }

  #connect(node: NodeState): void {
    try {
      const stream: DirectStream = new DirectStream(node.owner, this.#access, {
        retired: (hasServed) => backOff(node, hasServed),
        closed: () => this.#open.delete(stream),
      });
      node.stream = stream;
      this.#open.add(stream);
    } catch {
      // An unusable address is no error for the caller, because the primary stream serves the node's actors too.
      backOff(node, false);
    }
  }
}

function backOff(node: NodeState, hasServed: boolean): void {
  node.stream = undefined;
  node.backoffMs = hasServed ? BACKOFF_MS_MIN : Math.min(BACKOFF_MS_MAX, 2 * node.backoffMs || BACKOFF_MS_MIN);
  node.notBeforeMs = performance.now() + node.backoffMs * (1 - JITTER * Math.random());
}
