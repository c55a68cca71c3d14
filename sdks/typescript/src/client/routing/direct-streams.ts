/** The direct streams of one client, and its backoff from nodes whose streams have failed. */
import type { ChannelFactory } from "../../wire/channel-factory.js";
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
    if (node.stream === undefined && this.#open.size < DIRECT_STREAMS_MAX && performance.now() >= node.notBeforeMs) {
      this.#connect(node);
    }
    return node.stream?.takesCalls() === true ? node.stream : undefined;
  }

  /** Forgets the nodes that `keep` rejects, and retires their streams. */
  retain(keep: (owner: Owner) => boolean): void {
    for (const { owner, stream } of this.#nodes.values()) {
      if (!keep(owner)) {
        this.#nodes.delete(owner.nodeId);
        stream?.retire();
      }
    }
  }

  /** Closes all streams. Their calls fail. */
  close(): void {
    this.#open.forEach((stream) => stream.close());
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
