/** Inspects and manages individual actors (`client.actors`). */
import { create } from "@bufbuild/protobuf";

import type { TypeOrName } from "../address.js";
import { addressToId, keyOf, typeName } from "../address.js";
import type { ActorDef, StateOf } from "../definition.js";
import type { Revision as WireRevision } from "../gen/callboard/control/v1/control_pb.js";
import { ActorSchema, ActorsService } from "../gen/callboard/control/v1/control_pb.js";
import type { ActorId } from "../gen/callboard/type/v1/type_pb.js";
import { requestIdOf } from "../ids.js";
import { readState } from "../state.js";
import { unixMillis } from "../turn/outputs.js";
import type { Control, ToolOptions } from "./control.js";
import type { ActorInfo, ListOptions } from "./listing.js";
import { listActors, readActor } from "./listing.js";

/** A committed state in an actor's history. */
export interface Revision {
  /** The revision number. */
  readonly revision: bigint;
  /** When the revision was committed. */
  readonly committedAt: Date;
  /** The size of the state in bytes. */
  readonly stateBytes: number;
}

/** An actor's state and tags at an earlier revision. */
export interface PastState<State> extends Revision {
  /** The state; undefined if there was none. */
  readonly state: State | undefined;
  /** The tags at that revision. */
  readonly tags: Readonly<Record<string, string>>;
}

/** A revision number or a `Date`. A `Date` selects the latest revision that was committed at or before that instant. */
export type PointInHistory = bigint | number | Date;

type Type = Pick<ActorDef, "type" | "settings">;

const { method: methods } = ActorsService;

/**
 * Inspects and manages the actors in the client's system. Every method throws a CallboardError if the server rejects
 * the request.
 */
export class ActorTools {
  readonly #control: Control;

  /** @internal */
  constructor(control: Control) {
    this.#control = control;
  }

  /**
   * Lists the actors of a type in key order, with one request per page. Includes stored actors, and actors that have
   * calls or state in memory.
   */
  list(def: TypeOrName, options: ListOptions = {}): AsyncGenerator<ActorInfo, void, undefined> {
    return listActors(this.#control, typeName(def), options);
  }

  /**
   * Returns an actor's status: the running call and its host, the waiting calls, and any error that blocks progress.
   */
  async get(def: Type | string, key?: string, options?: ToolOptions): Promise<ActorInfo> {
    const request = this.#actor(typeof def === "string" ? { type: def } : def, key);
    const { actor = create(ActorSchema) } = await this.#control.call(methods.getActor, request, options);
    return readActor(actor);
  }

  /** Saves a snapshot actor immediately. Returns the saved revision. */
  async checkpoint(def: Type, key?: string, options?: ToolOptions): Promise<bigint> {
    return (await this.#control.call(methods.checkpointActor, this.#actor(def, key), options)).revision;
  }

  /** Removes an actor from memory once it has no waiting calls. */
  async deactivate(def: Type, key?: string, options?: ToolOptions): Promise<void> {
    await this.#control.call(methods.deactivateActor, this.#actor(def, key), options);
  }

  /**
   * Deletes an actor's state, tags and history. Returns the revision of the deletion. The actor's pending tells are
   * still delivered.
   */
  async delete(def: Type, key?: string, options?: ToolOptions): Promise<bigint> {
    return (await this.#control.call(methods.deleteActor, this.#actor(def, key), options)).revision;
  }

  /**
   * Cancels a waiting or running call to an actor. The action's `signal` is aborted, the turn's changes are discarded,
   * and the call is not retried.
   *
   * @param options `requestId` selects the call. Default: the running call.
   * @returns False if the call does not exist or has already completed.
   */
  async cancel(def: Type, key?: string, options: ToolOptions & { readonly requestId?: string } = {}): Promise<boolean> {
    const hasRequestId = options.requestId !== undefined;
    const request = { ...this.#actor(def, key), requestId: hasRequestId ? requestIdOf(options.requestId) : "" };
    // Without a request id, a retry could cancel the next call instead of the intended one.
    const { cancelled } = await this.#control.call(methods.cancelCall, request, { ...options, retry: hasRequestId });
    return cancelled;
  }

  /** Lists the retained revisions, newest first, with one request per page. */
  async *history(def: Type, key?: string, options?: ToolOptions): AsyncGenerator<Revision, void, undefined> {
    for (let below = 0n; ; ) {
      const request = { ...this.#actor(def, key), below };
      const { revisions } = await this.#control.call(methods.listRevisions, request, options);
      const last = revisions.at(-1);
      if (last === undefined) {
        return;
      }
      yield* revisions.map(readRevision);
      below = last.revision;
    }
  }

  /** Reads an actor's state at a revision or a time. */
  async stateAt<Def extends ActorDef>(
    def: Def,
    key: string,
    at: PointInHistory,
    options?: ToolOptions,
  ): Promise<PastState<StateOf<Def>>> {
    const request = { ...this.#actor(def, key), at: pointOf(at) };
    const past = await this.#control.call(methods.getRevision, request, options);
    return {
      ...readRevision(past.revision),
      state: readState(def, past.state) as StateOf<Def> | undefined,
      tags: past.tags,
    };
  }

  /**
   * Restores the state that an actor had at a revision or a time. The restored state is committed as a new revision.
   */
  async restore(
    def: Type,
    key: string,
    at: PointInHistory,
    options?: ToolOptions,
  ): Promise<{ readonly revision: bigint; readonly restored: bigint }> {
    const request = { ...this.#actor(def, key), at: pointOf(at) };
    const { revision, restored } = await this.#control.call(methods.restoreActor, request, options);
    return { revision, restored };
  }

  #actor(def: Type, key?: string): { actor: ActorId } {
    const { type } = def;
    return { actor: addressToId({ system: this.#control.system, type, key: keyOf(def, key, false) || type }) };
  }
}

function readRevision(from: WireRevision | undefined): Revision {
  return {
    revision: from?.revision ?? 0n,
    committedAt: new Date(Number(from?.committedAtMs ?? 0n)),
    stateBytes: Number(from?.stateBytes ?? 0n),
  };
}

function pointOf(at: PointInHistory): { case: "revision"; value: bigint } | { case: "timeMs"; value: bigint } {
  return at instanceof Date
    ? { case: "timeMs", value: BigInt(unixMillis(at)) }
    : { case: "revision", value: BigInt(at) };
}
