/** The routing table, which maps actors to the nodes that own them. It does no I/O. */
import type { NodeIdentity, Routes } from "../../gen/callboard/gateway/v1/gateway_pb.js";
import type { ActorId } from "../../gen/callboard/type/v1/type_pb.js";
import { xxh3 } from "./xxh3.js";

/** Shorter keys are cheap enough to hash for each call. */
const CACHED_KEY_LENGTH_MIN = 65;
/** The maximum number of cached hashes. A full cache is emptied. */
const CACHED_HASHES_MAX = 4_096;

/** A node to which a direct stream may be opened. */
export interface Owner {
  readonly clusterId: string;
  readonly nodeId: bigint;
  readonly address: string;
}

/** The routes that one primary stream has received. */
export class RouteTable {
  /** The owner of each shard, by system and type. The node limits the number of shards that it reports. */
  readonly #types = new Map<string, readonly bigint[]>();
  readonly #nodes = new Map<bigint, Owner>();
  readonly #hashes = new Map<string, bigint>();
  #primaryId = 0n;

  /** Applies an update from the node that `identity` describes. */
  update({ nodes, types }: Routes, { clusterId, nodeId: primaryId }: NodeIdentity): void {
    this.#primaryId = primaryId;
    const uses = new Map<string, number>();
    nodes.forEach(({ address }) => uses.set(address, (uses.get(address) ?? 0) + 1));
    this.#nodes.clear();
    for (const { nodeId, address } of nodes) {
      // An address that several nodes advertise, such as a load balancer's, does not lead to a particular node.
      if (nodeId !== 0n && address !== "" && uses.get(address) === 1) {
        this.#nodes.set(nodeId, { clusterId, nodeId, address });
      }
    }
    for (const { system, type, owners } of types) {
      if (owners.length === 0) {
        this.#types.delete(`${system}/${type}`);
      } else {
        this.#types.set(`${system}/${type}`, owners);
      }
    }
  }

  /** Returns the actor's owner, or undefined if its calls belong on the primary stream. */
  ownerOf({ system, type, key }: ActorId): Owner | undefined {
    const owners = this.#types.get(`${system || "default"}/${type}`);
    const hash = owners && this.#hash(key || type);
    if (owners === undefined || hash === undefined) {
      return undefined;
    }
    const nodeId = owners[Number(hash % BigInt(owners.length))] as bigint;
    return nodeId === this.#primaryId ? undefined : this.#nodes.get(nodeId);
  }

  /** Returns true if the node is listed with the same address and cluster. */
  lists({ clusterId, nodeId, address }: Owner): boolean {
    const node = this.#nodes.get(nodeId);
    return node?.address === address && node.clusterId === clusterId;
  }

  #hash(key: string): bigint | undefined {
    if (key.length < CACHED_KEY_LENGTH_MIN) {
      return xxh3(key);
    }
    const hash = this.#hashes.get(key) ?? xxh3(key);
    if (this.#hashes.size >= CACHED_HASHES_MAX) {
      this.#hashes.clear();
    }
    if (hash !== undefined) {
      this.#hashes.set(key, hash);
    }
    return hash;
  }
}
