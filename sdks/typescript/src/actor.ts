/** The API for actor authors: the turn context and the base class of generated actors. */
import type { DescMessage, MessageInitShape } from "@bufbuild/protobuf";

import type { ValueCodec } from "./codec.js";
import type { ActorLog } from "./logger.js";
import type { ActionMap, ActorDef, ActorSettings, AnyAction, SettingsFor } from "./definition.js";
import type { Call, CallTo, ForwardTo, Next } from "./describe.js";
import type { ActorAddress, Invoker, RefTo } from "./invoker.js";
import type { AnyChannel, SayOn } from "./message-channel.js";
import type { LogOptions, LogOwner, LogPage } from "./queries/log.js";
import type { QueryOptions } from "./queries/query.js";
import type { Page, Queried, QueryName, RowOf } from "./queries/rows.js";
import type { StreamType } from "./streams/definition.js";
import type { StreamWriter } from "./streams/writer.js";
import type { BroadcastOptions, TellOptions } from "./turn/outputs.js";

/** A value, or a promise of it. */
export type Awaitable<T> = T | PromiseLike<T>;

/** Makes a type and all of its nested values read-only. */
export type DeepReadonly<T> = T extends
  | string
  | number
  | bigint
  | boolean
  | null
  | undefined
  | symbol
  | Date
  | Uint8Array
  | ((...args: never[]) => unknown)
  ? T
  : T extends ReadonlyMap<infer K, infer V>
    ? ReadonlyMap<DeepReadonly<K>, DeepReadonly<V>>
    : T extends ReadonlySet<infer V>
      ? ReadonlySet<DeepReadonly<V>>
      : T extends (infer Element)[]
        ? Element[] extends T
          ? ReadonlyList<DeepReadonly<Element>>
          : { readonly [K in keyof T]: DeepReadonly<T[K]> }
        : { readonly [K in keyof T]: DeepReadonly<T[K]> };

/**
 * An array in the state of a read-only action. Calls to its mutating methods do not compile. Unlike `readonly T[]`, it
 * is assignable to the repeated fields of protobuf messages, so the action can return it.
 */
export interface ReadonlyList<T> extends Array<T> {
  readonly [index: number]: T;
  readonly length: number;
  copyWithin(this: never, target: number, start: number, end?: number): this;
  fill(this: never, value: T, start?: number, end?: number): this;
  pop(this: never): T | undefined;
  push(this: never, ...items: T[]): number;
  reverse(this: never): T[];
  shift(this: never): T | undefined;
  sort(this: never, compare?: (a: T, b: T) => number): this;
  splice(this: never, start: number, deleteCount?: number, ...items: T[]): T[];
  unshift(this: never, ...items: T[]): number;
}

/** Orders an actor's writes to external systems. A later turn has a greater (epoch, revision) pair. */
export interface FencingToken {
  /** The epoch of the actor's shard, which increases each time the shard moves to a new owner. */
  readonly epoch: bigint;
  /** The revision that the actor will have if this turn commits. */
  readonly revision: bigint;
}

/** The part of the context that is available in every action, including read-only actions. */
export interface TurnFacts extends Invoker {
  /** The address of the actor that is running this turn. */
  readonly self: ActorAddress;
  /** The action's name on the wire. */
  readonly action: string;
  /** The actor that made the call; undefined if an external client made it. */
  readonly caller: ActorAddress | undefined;
  /**
   * The authenticated identity that made the original external call, such as `key:web`, `cert:cart` or `jwt:alice`.
   * Calls between actors pass the identity on. The value is undefined if the identity is unknown.
   */
  readonly principal: string | undefined;
  /** The caller's metadata. */
  readonly metadata: Readonly<Record<string, string>>;
  /** The name of the named timer that made this call; undefined for other calls. */
  readonly timer: string | undefined;
  /** The id of the logical call. It stays the same across retries and attempts. */
  readonly requestId: string;
  /**
   * An idempotency key for requests to external systems. It usually equals `requestId`. Unlike `requestId`, it also
   * stays the same across the attempts of a saga step, both in the step and in the actors that the step calls.
   */
  readonly idempotencyKey: string;
  /** When the logical call was first made, by the caller's clock. */
  readonly createdAt: Date;
  /** The number of times this call has been dispatched to a host, starting at 1. */
  readonly attempt: number;
  /** A fencing token for writes to external systems. Such writes may happen more than once. */
  readonly fencingToken: FencingToken;
  /** The time by which the turn must finish. */
  readonly deadline: Date;
  /** A signal that is aborted when the call is cancelled, the turn times out, or the host loses its session. */
  readonly signal: AbortSignal;
  /**
   * Reports that the action is still making progress, which restarts the turn timeout. This method is cheap enough to
   * call in a loop.
   */
  heartbeat(): void;
  /**
   * Attaches a metadata entry to the reply or error that the caller receives. Over HTTP the entry becomes a header, or
   * a trailer if its name starts with "trailer-". The limit is 64 entries and 8 KiB in total.
   */
  setReplyMetadata(name: string, value: string): void;
  /** A logger that adds the actor, action and request id to each line. */
  readonly log: ActorLog;
  /** Returns the current time. Use it instead of `new Date()`, so that tests can control the clock. */
  now(): Date;
  /**
   * Returns a reference for calling another actor from this turn. The request ids of these calls are derived from the
   * turn's request id, so a turn that runs again does not apply the calls twice.
   */
  ref<Actions extends ActionMap>(def: Pick<ActorDef<Actions>, "type" | "actions">, key?: string): RefTo<Actions>;
  /** Runs a declared query, like `client.query`. It sees only committed states. */
  query<Def extends Queried, Name extends QueryName<Def>, R = RowOf<Def, Name>>(
    def: Def,
    name: Name,
    parameters?: object,
    options?: QueryOptions<R>,
  ): Promise<Page<R>>;
  /** Reads one page of this actor's log, or of the log of `actor`. The page lacks the entries that this turn appended. */
  readLog<T = unknown>(options?: LogOptions<T> & { readonly actor?: LogOwner }): Promise<LogPage<T>>;
}

/** The context of an action that may change state. */
export interface Ctx<State> extends TurnFacts {
  /**
   * The actor's state. Modify it in place or assign a new value. Changes are committed when the action returns and
   * discarded when it throws.
   */
  state: State;
  /**
   * The actor's tags. Modify them in place or assign a new object. They are committed or discarded together with the
   * state.
   */
  tags: Record<string, string>;
  /**
   * Makes a one-way call after the turn commits: `ctx.tell(to(audit, "main").overflow({ id }))`. If the action throws,
   * the call is not made.
   */
  tell(call: Call, options?: TellOptions): void;
  /**
   * Sets a named timer that calls this actor once: `ctx.setTimer("close", to(lot, ctx.self.key).close(), { at })`. The
   * timer replaces any timer with the same name, and is committed with the turn. Only durable types support named
   * timers.
   */
  setTimer(name: string, call: Call, options?: TellOptions): void;
  /**
   * Cancels a named timer when this turn commits, even if the timer is already due. Does nothing if no such timer
   * exists.
   */
  cancelTimer(name: string): void;
  /** Appends a protobuf message to this actor's log, in this turn's commit. Only durable types have logs. */
  appendLog<S extends DescMessage>(message: MessageInitShape<S>, schema: S): void;
  /** Appends a JSON value to this actor's log, in this turn's commit. Types such as `Date` need a codec. */
  appendLog<T>(value: T, codec?: ValueCodec<T>): void;
  /**
   * Opens this turn's part of a resumable stream, and drops the values of earlier attempts. Readers receive the values
   * before the turn commits. The stream ends with the commit, unless `end` is false.
   */
  writeStream<Value>(type: StreamType<Value>, key: string, options?: { readonly end?: boolean }): Promise<StreamWriter<Value>>;
  /** Publishes a message to all subscribers of a channel after the turn commits. */
  broadcast<const C extends string | AnyChannel>(channel: C, message: SayOn<C>, options?: BroadcastOptions): void;
  /**
   * Passes the call on to another actor with a new argument: `return ctx.pipe(to(next, "k").grow(size))`. This action's
   * caller receives the other actor's reply. The action must return the value that `pipe` returns, or the call is not
   * passed on.
   */
  pipe<Reply>(call: Call<Reply>): Next<unknown, Reply>;
  /**
   * Passes the call on to another actor with this action's original argument: `return ctx.forward(to(next, "k").grow)`.
   * This action's caller receives the other actor's reply. The action must return the value that `forward` returns, or
   * the call is not passed on.
   */
  forward<A extends AnyAction>(action: CallTo<A>): ForwardTo<A>;
  /** Saves the state of a snapshot actor with this turn, without waiting for the snapshot interval. */
  checkpoint(): void;
  /** Removes the actor from memory once this turn has committed and no other calls are waiting. */
  deactivate(): void;
  /**
   * Deletes the actor's state, tags, log and history when this turn commits. The caller still receives the reply, and
   * the turn's tells are still delivered. The next call starts with a new actor.
   */
  delete(): void;
}

/** The context of a read-only action. */
export interface ReadCtx<State> extends TurnFacts {
  /** The actor's state. */
  readonly state: DeepReadonly<State>;
  /** The actor's tags. */
  readonly tags: Readonly<Record<string, string>>;
}

/**
 * The base class of generated actor classes. An instance lives for one turn. Keep lasting data in `ctx.state`, and pass
 * shared resources, such as a connection pool, to the constructor.
 */
export abstract class Actor<StateInit> {
  /** Returns the initial state of a new actor. */
  abstract initial(): StateInit;
}

/** An actor class that a host can run. */
export interface ActorClass<Def extends ActorDef = ActorDef> {
  new (): Actor<unknown>;
  /** The definition of the actor type that the class implements. */
  readonly def: Def;
  /** Settings that override those of `def`. They refer to actions by method name. */
  readonly settings?: ActorSettings;
}

/** Creates instances of an actor class whose constructor takes arguments. See `actorOf`. */
export interface ActorFactory<Def extends ActorDef = ActorDef> {
  /** The definition of the actor type that the instances implement. */
  readonly def: Def;
  /** Settings that override those of `def`. They refer to actions by method name. */
  readonly settings?: ActorSettings;
  /** Creates the instance for one turn. It runs for every turn, so it must be cheap. */
  readonly create: () => Actor<unknown>;
}

/**
 * Wraps an actor class whose constructor takes arguments, so that it can be served:
 * `actorOf(Shop.def, () => new Shop(database))`.
 */
export function actorOf<Def extends ActorDef>(
  def: Def,
  create: () => Actor<unknown>,
  settings: SettingsFor<Def> = {},
): ActorFactory<Def> {
  return { def, create, settings };
}
