/**
 * The test kit: runs one actor in this process, without a server, using the same turn code as a host. It simulates the
 * node: it stores the committed state as bytes, remembers outcomes, and activates and deactivates the actor.
 */
import type { Actor } from "../actor.js";
import type { AnyActor, Binding } from "../binding.js";
import { bind } from "../binding.js";
import { isNoValue } from "../codec.js";
import { storedPayload } from "../state.js";
import type { ActionMap, ActorDef, AnyAction, ArgInitOf, ReplyOf, StateOf } from "../definition.js";
import { CallboardError, Code } from "../errors.js";
import type { ActorAddress, CallOptions, Invoked, Invoker, MessagesOf, ResultOf } from "../invoker.js";
import { refTo, reportReplyMetadata } from "../invoker.js";
import type { Logger } from "../logger.js";
import { guarded, silentLogger } from "../logger.js";
import type { StreamType } from "../streams/definition.js";
import { streamAddress } from "../streams/definition.js";
import { VirtualClock } from "./clock.js";
import { needsNode } from "./log.js";
import type { PendingTimer } from "./named-timers.js";
import { KitNode } from "./node.js";
import type { BroadcastMade, CallMade, DeadLetterMade, Effect, NextMade } from "./outbox.js";
import type { Played } from "./play.js";
import { play } from "./play.js";
import { readInKit } from "./reader.js";
import type { Stubs } from "./stubs.js";

/** Settings of a test kit. */
export interface TestKitOptions {
  /** The system that the actor lives in. Default "default". */
  readonly system?: string;
  /** The clock's initial time. Default: the real time. */
  readonly now?: Date;
  /** The logger. Default: no logging. */
  readonly logger?: Logger;
  /**
   * A state that an earlier version of the code stored. The actor starts with this state, once `migrate` has converted
   * it.
   */
  readonly stored?: StoredState;
}

/** A state as another version of the code stored it. */
export interface StoredState {
  /** A JSON value, a protobuf message of the current schema, or the encoded bytes of a message of any schema. */
  readonly state: unknown;
  /** The state's version. Default 0, which means unversioned. */
  readonly version?: number;
  /** The actor's tags. */
  readonly tags?: Readonly<Record<string, string>>;
}

/** Settings of a call in a test. */
export interface KitCallOptions extends CallOptions {
  /** The value of `ctx.attempt`. Default 1. */
  readonly attempt?: number;
  /** The calling actor. By default the call comes from an external client, so internal actions reject it. */
  readonly caller?: Partial<ActorAddress>;
  /** The value of `ctx.principal`, such as "key:web". Default: undefined. */
  readonly principal?: string | undefined;
  /**
   * A fault to inject. With "before-commit", the host is lost before the commit, and the turn runs again. With
   * "after-commit", the turn commits but its reply is lost, and the call fails with OUTCOME_UNKNOWN.
   */
  readonly fault?: "before-commit" | "after-commit";
}

/** The definition type of an actor class, factory or JSON actor. */
export type DefOf<A> = A extends { readonly def: infer Def extends ActorDef } ? Def : A extends ActorDef ? A : never;

/** The state type of an actor class, factory or JSON actor. */
export type KitState<A> = DefOf<A> extends { readonly state: unknown }
  ? StateOf<DefOf<A>>
  : A extends new () => Actor<infer State>
    ? State
    : StateOf<A>;

type KitArgs<A> = undefined extends ArgInitOf<A>
  ? [argument?: ArgInitOf<A>, options?: KitCallOptions]
  : Record<never, never> extends ArgInitOf<A>
    ? [argument?: ArgInitOf<A>, options?: KitCallOptions]
    : [argument: ArgInitOf<A>, options?: KitCallOptions];

/** The actions of the actor under test. */
export type KitActions<Actions extends ActionMap> = {
  readonly [K in keyof Actions]: (...args: KitArgs<Actions[K]>) => ResultOf<Actions[K]>;
};

/**
 * A test kit that has a method for each action of its actor. If an action's name collides with a member of the kit,
 * call it through `kit.actions`.
 */
export type KitOf<A> = TestKit<KitState<A>, DefOf<A>["actions"]> &
  Omit<KitActions<DefOf<A>["actions"]>, keyof TestKit<unknown, ActionMap>>;

/** Runs one actor for a test. */
export class TestKit<State, Actions extends ActionMap> implements Invoker {
  /** The actor under test. */
  readonly self: ActorAddress;
  /** The system that the actor lives in. */
  readonly system: string;
  /** The virtual clock behind `ctx.now()`. */
  readonly clock: VirtualClock;
  /** The actor's actions. Use this for an action whose name collides with a member of the kit. */
  readonly actions: KitActions<Actions>;
  readonly #node: KitNode;
  readonly #binding: Binding;

  private constructor(binding: Binding, key: string, options: TestKitOptions) {
    this.system = options.system ?? "default";
    this.self = { system: this.system, type: binding.def.type, key };
    this.#binding = binding;
    this.clock = new VirtualClock(options.now ?? new Date(), (untilMs, setNow) => this.#node.pass(untilMs, setNow));
    this.#node = new KitNode(binding, this.self, {
      now: () => this.clock.now().getTime(),
      logger: guarded(options.logger ?? silentLogger),
    });
    if (options.stored !== undefined) {
      const { state, version = 0, tags = {} } = options.stored;
      this.#node.image = { state: storedPayload(state, version, binding.def.state), tags };
    }
    this.actions = refTo(this, binding.def, key) as unknown as KitActions<Actions>;
  }

  /** Creates a kit for one actor. The key may be omitted for named types. */
  static of<A extends AnyActor>(actor: A, key?: string, options: TestKitOptions = {}): KitOf<A> {
    const binding = bind(actor);
    const { type } = binding.def;
    const kit = new TestKit<KitState<A>, DefOf<A>["actions"]>(binding, key ?? type, options);
    for (const [name, method] of Object.entries(kit.actions)) {
      if (!(name in kit)) {
        Object.defineProperty(kit, name, { value: method });
      }
    }
    return kit as KitOf<A>;
  }

  /** The committed state, decoded from its stored bytes. It is the initial state if nothing is committed yet. */
  get state(): State {
    const { state } = this.#node.image;
    return (isNoValue(state) ? this.#binding.initial() : this.#binding.state.read(state).value) as State;
  }

  /** The committed tags. */
  get tags(): Readonly<Record<string, string>> {
    return this.#node.image.tags;
  }

  /** The values in the actor's log, oldest first. */
  get logValues(): readonly unknown[] {
    return this.#node.log.entries.map((entry) => entry.decode());
  }

  /** Returns the values that the actor has written to a resumable stream. To stop a stream or check its end, use `TestNode`. */
  streamValues<Value>(type: StreamType<Value>, key: string): readonly Value[] {
    return this.#node.runner.streams.valuesOf(streamAddress(type, key)) as readonly Value[];
  }

  /** How many turns are committed. */
  get revision(): bigint {
    return this.#node.revision;
  }

  /** True while the actor is in memory. */
  get active(): boolean {
    return this.#node.active;
  }

  /** The calls that the actor made inside its turns, in order. */
  get calls(): readonly CallMade[] {
    return this.#node.calls;
  }

  /** The one-way calls that committed turns made with `ctx.tell`, in order. */
  get effects(): readonly Effect[] {
    return this.#node.outbox.effects;
  }

  /** The actor's pending named timers, ordered by due time. `clock.advance` runs them. */
  get pendingTimers(): readonly PendingTimer[] {
    return this.#node.outbox.timers.all;
  }

  /** The messages that committed turns broadcast, in order. */
  get broadcasts(): readonly BroadcastMade[] {
    return this.#node.outbox.broadcasts;
  }

  /**
   * The actor's calls to itself that used up their attempts or timed out. Also has one entry for each interval timer
   * whose action failed, with the number of failures.
   */
  get deadLetters(): readonly DeadLetterMade[] {
    return this.#node.outbox.deadLetters;
  }

  /** The pipe or forward of the latest committed turn; undefined if that turn replied directly. */
  get next(): NextMade | undefined {
    return this.#node.outbox.next;
  }

  /**
   * Clears the recorded calls, effects, broadcasts and dead letters. The actor's queued calls to itself are still
   * delivered.
   */
  clear(): void {
    const { calls, outbox } = this.#node;
    [calls, outbox.effects, outbox.broadcasts, outbox.deadLetters].forEach((list) => list.splice(0));
  }

  /**
   * Delivers the actor's calls to itself until none is due. If `fault` is set, it is injected into each of these turns,
   * and the call is then delivered again, as on a node.
   *
   * @returns The number of calls delivered.
   */
  async deliver(options: Pick<KitCallOptions, "fault"> = {}): Promise<number> {
    return this.#node.deliver(options.fault);
  }

  /** Stubs the actions of another actor type, replacing any earlier stubs for that type. */
  stub<D extends ActorDef | { readonly def: ActorDef }>(other: D, stubs: Stubs<DefOf<D>["actions"]>): void {
    const def: ActorDef = "def" in other ? other.def : other;
    this.#node.stubs.set(def, stubs as Readonly<Record<string, unknown>>);
  }

  /** Removes the actor from memory, as a crash does. The next call activates it from its committed state. */
  async restart(): Promise<void> {
    await this.#node.restart();
  }

  /**
   * Replays each turn from `callboard trace --record` in isolation, on its recorded state, and reports differences in
   * replies, errors and states. Stubs handle outgoing calls. The kit's own actor is not changed.
   *
   * @throws Error if the file is not a recording, or has no turn of the kit's type.
   */
  playRecording(file: string | URL): Promise<Played> {
    return play(file, this.#binding, (turn) => this.#node.replay(turn));
  }

  /** Calls an action. The kit's action methods delegate to this method. */
  async invoke<A extends AnyAction>(
    target: ActorAddress,
    action: A,
    argument: ArgInitOf<A>,
    options: KitCallOptions = {},
  ): Promise<Invoked<ReplyOf<A>>> {
    this.#checkTarget(target, action);
    if (this.#binding.actions.get(action.name)?.def.streaming === true) {
      throw new CallboardError(Code.INVALID_ARGUMENT, "INVALID_ARGUMENT", `"${action.name}" is a streaming action: read its messages with for await. The action did not run.`);
    }
    const { replyMetadata, ...end } = await this.#node.call({ action, argument, options });
    reportReplyMetadata(options, replyMetadata);
    return { ...end, reply: action.output.decode(end.reply) as ReplyOf<A> };
  }

  /** Calls a streaming action. The kit's action methods delegate to this method. */
  async *invokeStreaming<A extends AnyAction>(
    target: ActorAddress,
    action: A,
    argument: ArgInitOf<A>,
    options: KitCallOptions = {},
  ): MessagesOf<A> {
    this.#checkTarget(target, action);
    for await (const message of readInKit(this.#node, { action, argument, options })) {
      yield action.output.decode(message) as ReplyOf<A>;
    }
  }

  #checkTarget(target: ActorAddress, action: AnyAction): void {
    if (action.query) {
      throw needsNode(target.type, action.name);
    }
    if (target.type !== this.self.type || target.key !== this.self.key) {
      throw new CallboardError(Code.NOT_FOUND, "UNKNOWN_TYPE", "A test kit can call only its own actor. Create another kit for the other actor.");
    }
  }
}
