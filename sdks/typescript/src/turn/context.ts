/**
 * Implements the context that an action receives. State and tags are prepared on first access, and encoded only if they
 * were accessed.
 */
import type { DescMessage } from "@bufbuild/protobuf";

import { addressText, checkedAddress, keyOf } from "../address.js";
import type { Ctx, FencingToken } from "../actor.js";
import type { ActionMap, ActorDef, AnyAction, ArgInitOf, ReplyOf } from "../definition.js";
import type { Call, CallTo, ForwardTo, Next } from "../describe.js";
import { NextCall } from "../describe.js";
import { CallboardError, Code } from "../errors.js";
import type { Payload } from "../gen/callboard/type/v1/type_pb.js";
import type { ActorAddress, CallOptions, Invoked, RefTo } from "../invoker.js";
import { refTo } from "../invoker.js";
import type { ActorLog } from "../logger.js";
import { actorLog } from "../logger.js";
import type { ValueCodec } from "../codec.js";
import { isNoValue } from "../codec.js";
import type { AnyChannel, SayOn } from "../message-channel.js";
import { channelOf } from "../message-channel.js";
import type { LogOptions, LogOwner, LogPage } from "../queries/log.js";
import { encodeEntry, readLog } from "../queries/log.js";
import type { QueryOptions } from "../queries/query.js";
import { Query } from "../queries/query.js";
import type { Page, Queried } from "../queries/rows.js";
import type { CallIdScheme } from "./calls.js";
import type { ActorImage, Execution } from "./execution.js";
import type { ReadState, WrittenState } from "../state.js";
import { changedAt } from "./mutation-check.js";
import type { StreamType } from "../streams/definition.js";
import { endCall, streamAddress } from "../streams/definition.js";
import type { StreamWriter } from "../streams/writer.js";
import { toStringValues } from "../string-values.js";
import type { BroadcastOptions, NextOut, TellOptions, TurnWorkflow } from "./outputs.js";
import { TurnOutputs } from "./outputs.js";
import { checkTimer, isSelf, TIMER_ENTRY } from "./timers.js";

/** The largest time that a Date can represent. It means "no deadline". */
const FOREVER_MS = 8.64e15;

/** The context of one turn. */
export class TurnContext implements Ctx<unknown> {
  readonly #execution: Execution;
  readonly #image: ActorImage;
  readonly #readOnly: boolean;
  /** True if this read-only turn is checked for mutations. */
  readonly #watched: boolean;
  /** A JSON snapshot of the state from before the action ran, for the mutation check. */
  #snapshot: unknown;
  #read: ReadState | undefined;
  #touched = false;
  #state: unknown;
  #tags: Record<string, string> | undefined;
  #log: ActorLog | undefined;
  #outputs: TurnOutputs | undefined;
  #handOver: NextCall | undefined;

  constructor(
    execution: Execution,
    image: ActorImage,
    read: ReadState | undefined,
    { readOnly, watched }: { readonly readOnly: boolean; readonly watched: boolean },
  ) {
    this.#execution = execution;
    this.#image = image;
    this.#read = read;
    this.#readOnly = readOnly;
    this.#watched = watched;
  }

  get state(): unknown {
    this.#checkNotEnded();
    if (!this.#touched) {
      const { initial, state } = this.#execution.binding;
      this.#state = this.#read === undefined ? initial() : this.#read.value;
      this.#touched = true;
      if (this.#watched) {
        this.#snapshot = state.show(this.#state);
      }
    }
    return this.#state;
  }

  set state(value: unknown) {
    this.#writable();
    this.#state = value;
    this.#touched = true;
  }

  get tags(): Record<string, string> {
    this.#checkNotEnded();
    return (this.#tags ??= { ...this.#image.tags });
  }

  set tags(value: Record<string, string>) {
    this.#writable();
    this.#tags = value;
  }

  get self(): ActorAddress {
    return this.#execution.spec.actor;
  }

  get system(): string {
    return this.#execution.spec.actor.system;
  }

  get action(): string {
    return this.#execution.spec.action;
  }

  get caller(): ActorAddress | undefined {
    return this.#execution.spec.caller;
  }

  get principal(): string | undefined {
    return this.#execution.spec.principal;
  }

  get metadata(): Readonly<Record<string, string>> {
    return this.#execution.spec.metadata;
  }

  get timer(): string | undefined {
    // Check the caller, because any client can forge the metadata entry. A real timer call comes from the actor itself.
    return this.caller !== undefined && isSelf(this.caller, this.self) ? this.metadata[TIMER_ENTRY] : undefined;
  }

  get requestId(): string {
    return this.#execution.spec.requestId;
  }

  get idempotencyKey(): string {
    const { calls } = this.#execution;
    return calls.naming?.prefix ?? calls.key;
  }

  get createdAt(): Date {
    return new Date(this.#execution.spec.createdAtMs);
  }

  get attempt(): number {
    return this.#execution.spec.attempt;
  }

  get fencingToken(): FencingToken {
    return { epoch: this.#execution.spec.epoch, revision: this.#execution.spec.revision };
  }

  get deadline(): Date {
    const { deadlineMs, spec } = this.#execution;
    return new Date(Math.min(deadlineMs + (spec.clockOffsetMs ?? 0), FOREVER_MS));
  }

  get signal(): AbortSignal {
    return this.#execution.signal;
  }

  get log(): ActorLog {
    const { spec, environment: world } = this.#execution;
    return (this.#log ??= actorLog(world.logger, () => ({
      actor: addressText(spec.actor),
      action: spec.action,
      requestId: spec.requestId,
    })));
  }

  now(): Date {
    const { environment, spec } = this.#execution;
    return new Date(environment.now() + (spec.clockOffsetMs ?? 0));
  }

  ref<Actions extends ActionMap>(def: Pick<ActorDef<Actions>, "type" | "actions">, key?: string): RefTo<Actions> {
    return refTo(this, def, keyOf(def, key, arguments.length > 1));
  }

  async invoke<A extends AnyAction>(
    target: ActorAddress,
    action: A,
    argument: ArgInitOf<A>,
    options?: CallOptions,
  ): Promise<Invoked<ReplyOf<A>>> {
    const reply = (await this.#execution.calls.make(target, action, argument, options)) as ReplyOf<A>;
    return { reply, requestId: "", revision: 0n, durable: false };
  }

  async query<R>(def: Queried, name: string, parameters?: object, options?: QueryOptions<R>): Promise<Page<R>> {
    return Query.declared<R>(this, def, name, parameters, options).page();
  }

  readLog<T>({ actor = this.self, ...options }: LogOptions<T> & { readonly actor?: LogOwner } = {}): Promise<LogPage<T>> {
    return readLog(this, actor, options);
  }

  appendLog(value: unknown, how?: ValueCodec<unknown> | DescMessage): void {
    const outputs = this.#sideEffects("append to the log");
    const { pooled, durability = "durable" } = this.#execution.binding.def.settings ?? {};
    if (pooled !== undefined || durability !== "durable") {
      throw new TypeError(`Actor type "${this.self.type}" is not durable, so it has no log.`);
    }
    outputs.appendLog(encodeEntry(value, how));
  }

  async writeStream<Value>(type: StreamType<Value>, key: string, { end = true } = {}): Promise<StreamWriter<Value>> {
    const outputs = this.#sideEffects("write to a stream");
    if (this.isOver) {
      throw this.#execution.endedError();
    }
    if (end) {
      outputs.tell(endCall(type, key), {});
    }
    return this.#execution.writers.open(streamAddress(type, key));
  }

  tell(call: Call, options: TellOptions = {}): void {
    this.#sideEffects("tell").tell(call, options);
  }

  setTimer(name: string, call: Call, options: TellOptions = {}): void {
    const outputs = this.#sideEffects("set a timer");
    checkTimer(this.#execution.binding, this.self, name, call);
    outputs.setTimer(name, call, options);
  }

  cancelTimer(name: string): void {
    const outputs = this.#sideEffects("cancel a timer");
    checkTimer(this.#execution.binding, this.self, name, undefined);
    outputs.cancelTimer(name);
  }

  broadcast<const C extends string | AnyChannel>(channel: C, message: SayOn<C>, options: BroadcastOptions = {}): void {
    this.#sideEffects("broadcast").broadcast(channelOf(channel), message, options);
  }

  pipe<Reply>(call: Call<Reply>): Next<unknown, Reply> {
    this.#sideEffects("pipe");
    return (this.#handOver = new NextCall("pipe", call)) as unknown as Next<unknown, Reply>;
  }

  forward<A extends AnyAction>({ target, action }: CallTo<A>): ForwardTo<A> {
    this.#sideEffects("forward");
    return (this.#handOver = new NextCall("forward", { target, action, argument: undefined })) as unknown as ForwardTo<A>;
  }

  checkpoint(): void {
    this.#sideEffects("checkpoint").checkpoint = true;
  }

  deactivate(): void {
    this.#sideEffects("deactivate").deactivate = true;
  }

  delete(): void {
    this.#sideEffects("delete").delete = true;
  }

  heartbeat(): void {
    this.#execution.heartbeat();
  }

  setReplyMetadata(name: string, value: string): void {
    this.#checkNotEnded();
    Object.assign((this.#execution.replyMetadata ??= {}), toStringValues({ [name]: value }, "replyMetadata"));
  }

  /**
   * Returns the target of a pipe or forward. For a pipe, also returns the encoded argument, which is sent in place of
   * the turn's reply. @internal
   */
  handOver({ kind, call }: NextCall): { readonly out: NextOut; readonly payload: Payload | undefined } {
    const { target, action, argument } = call;
    const encoded = kind === "pipe" ? (action.input.encode(argument) as Payload | undefined) : undefined;
    return { out: { kind, target: checkedAddress(target), action }, payload: encoded };
  }

  /**
   * Returns the pipe or forward that the action returned, if any.
   *
   * @throws TypeError if the action created one but forgot to return it. @internal
   */
  nextOf(result: unknown): NextCall | undefined {
    if (result === undefined && this.#handOver !== undefined) {
      const { kind, call } = this.#handOver;
      const callee = `${addressText(call.target)}.${call.action.name}`;
      if (this.#execution.stream !== undefined) {
        throw new TypeError(`"${this.action}" streams and cannot ${kind} to ${callee}: use ctx.tell`);
      }
      throw new TypeError(`"${this.action}" made a ${kind} to ${callee} and did not return it: write return ctx.${kind}(…)`);
    }
    return result instanceof NextCall ? result : undefined;
  }

  /** Returns the turn's side effects, or undefined if it has none. @internal */
  workflow(next: NextOut | undefined): TurnWorkflow | undefined {
    const outputs = next === undefined ? this.#outputs : this.#sideEffects("hand over");
    return outputs?.workflow(next);
  }

  /**
   * Returns the path that a read-only action mutated, such as "state.items[2]" or "tags.city", or undefined if there is
   * none. @internal
   */
  mutatedPath(): string | undefined {
    if (!this.#watched) {
      return undefined;
    }
    const current = this.#snapshot === undefined ? undefined : this.#execution.binding.state.show(this.#state);
    const state = current === undefined ? undefined : changedAt(this.#snapshot, current);
    const tags = this.#tags === undefined ? undefined : changedAt(this.#image.tags, this.#tags);
    return state === undefined ? tags && `tags${tags}` : `state${state}`;
  }

  /** True if the turn has ended or was aborted. @internal */
  get isOver(): boolean {
    return this.#execution.ended || this.#execution.aborted !== undefined;
  }

  /** Rolls back the turn's changes to state and tags, and discards its side effects. @internal */
  undo(): void {
    this.#checkNotEnded();
    // Decode the state again, because the action may have modified it in place.
    this.#read = isNoValue(this.#image.state) ? undefined : this.#execution.binding.state.read(this.#image.state);
    this.#touched = false;
    this.#state = undefined;
    this.#tags = undefined;
    this.#outputs = undefined;
    this.#handOver = undefined;
  }

  /**
   * Runs `part` with request ids that are stable across turns. Waits for all of its calls, and fails if an unawaited
   * call fails. @internal
   */
  async named<T>(naming: CallIdScheme, part: () => T): Promise<Awaited<T>> {
    const { calls } = this.#execution;
    calls.naming = naming;
    try {
      const result = await part();
      await calls.settled();
      return result;
    } finally {
      calls.naming = undefined;
    }
  }

  /** Describes a call to this actor. @internal */
  own(action: string, argument: unknown): Call {
    const def = this.#execution.binding.actions.get(action)?.def;
    if (def === undefined) {
      throw new TypeError(`Actor type "${this.self.type}" has no action "${action}".`);
    }
    return { target: this.self, action: def, argument };
  }

  /** Returns the encoded state to commit, or undefined if it is unchanged. @internal */
  writtenState(): WrittenState | undefined {
    const { binding } = this.#execution;
    // Store a new actor's initial state even if untouched, so that later changes to `initial` do not affect this actor.
    const begins = this.#read === undefined && binding.def.settings?.pooled === undefined;
    return (this.#touched || begins) && !this.#readOnly ? binding.state.write(this.state, this.#read) : undefined;
  }

  /** Returns the tags to commit, or undefined if they are unchanged. @internal */
  writtenTags(): Readonly<Record<string, string>> | undefined {
    if (this.#tags === undefined || this.#readOnly) {
      return undefined;
    }
    const after = toStringValues(this.#tags, "tags");
    const before = this.#image.tags;
    const names = Object.keys(after);
    const isUnchanged =
      names.length === Object.keys(before).length && names.every((name) => before[name] === after[name]);
    return isUnchanged ? undefined : after;
  }

  #writable(): void {
    this.#checkWritable("change state or tags");
  }

  #sideEffects(what: string): TurnOutputs {
    this.#checkWritable(what);
    return (this.#outputs ??= new TurnOutputs(() => this.#execution.trace));
  }

  #checkWritable(what: string): void {
    this.#checkNotEnded();
    if (this.#readOnly) {
      throw this.#readOnlyError(what);
    }
  }

  #readOnlyError(what: string): CallboardError {
    return new CallboardError(
      Code.FAILED_PRECONDITION,
      "READ_ONLY_ACTION",
      `"${this.action}" is read-only and cannot ${what}. Move it from reads to actions, or remove NO_SIDE_EFFECTS from its rpc.`,
    );
  }

  #checkNotEnded(): void {
    if (this.#execution.ended) {
      throw this.#execution.endedError();
    }
  }
}
