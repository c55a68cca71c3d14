/**
 * Actor references and the `Invoker` interface. Both a client and a turn's context are `Invoker`s, so the same typed
 * references work outside and inside an actor.
 */
import type { Duration } from "./duration.js";
import type { ActionMap, ActorDef, AnyAction, ArgInitOf, ReplyOf, Streaming } from "./definition.js";
import { CallboardError, Code } from "./errors.js";

/** The address of an actor. */
export interface ActorAddress {
  /** The system that contains the actor, usually "default". */
  readonly system: string;
  /** The actor type. */
  readonly type: string;
  /** The key within the type. For a named type it is the type's name. */
  readonly key: string;
}

/** Settings of one call. */
export interface CallOptions {
  /**
   * How long to wait for the reply or the whole stream, including retries. Default: the client's timeout or, inside a
   * turn, the turn's timeout.
   */
  readonly timeout?: Duration;
  /**
   * A string of 1 to 128 bytes that is used as the call's request id. If an actor receives two calls with the same
   * idempotency key, it applies only the first. By default, each call gets a new request id, which its retries reuse.
   * Do not set this option inside a turn, where each call's request id is derived from the turn's request id.
   */
  readonly idempotencyKey?: string;
  /** Metadata that is sent with the call. The limit is 64 entries and 8 KiB in total. */
  readonly metadata?: Readonly<Record<string, string>>;
  /** A signal that cancels the call. The action of a cancelled call may still have run. */
  readonly signal?: AbortSignal;
  /**
   * Whether to retry the call, with the same request id, after a retryable error. The default is true. If false, the
   * client makes only one attempt. Inside a turn, the server handles retries.
   */
  readonly retry?: boolean;
  /**
   * A callback that receives the reply metadata, if the action set any, before the reply is returned. For a stream, the
   * callback runs before the first message and at the end. If the call fails, the metadata is in the error's
   * `replyMetadata`. This option is not supported inside a turn.
   */
  readonly onReplyMetadata?: (entries: Readonly<Record<string, string>>) => void;
}

/** Passes reply metadata to the caller's `onReplyMetadata` callback, if there is one. @internal */
export function reportReplyMetadata(options: CallOptions | undefined, entries: Readonly<Record<string, string>> | undefined): void {
  if (options?.onReplyMetadata !== undefined && entries !== undefined && Object.keys(entries).length > 0) {
    options.onReplyMetadata(entries);
  }
}

/** The messages of a streaming action. The call starts when iteration starts, and leaving the loop early cancels it. */
export type MessagesOf<A> = AsyncGenerator<ReplyOf<A>, void, undefined>;

/** The return type of a reference's method. */
export type ResultOf<A> = A extends Streaming ? MessagesOf<A> : Promise<ReplyOf<A>>;

/** The result of a successful call. */
export interface Invoked<Reply> {
  /** The action's reply. */
  readonly reply: Reply;
  /** The call's request id. */
  readonly requestId: string;
  /**
   * The state revision that the reply is based on. The value is 0 if the actor has no revision, or if the call was made
   * inside a turn.
   */
  readonly revision: bigint;
  /** True if the call's changes are durably committed. */
  readonly durable: boolean;
}

/** An object that can call actors, such as a client or a turn's context. */
export interface Invoker {
  /** The system that contains the actors to call. */
  readonly system: string;
  /**
   * Calls an action and waits for its reply.
   *
   * @throws ActorError if the action failed, or CallboardError if the call could not be completed.
   */
  invoke<A extends AnyAction>(
    target: ActorAddress,
    action: A,
    argument: ArgInitOf<A>,
    options?: CallOptions,
  ): Promise<Invoked<ReplyOf<A>>>;
  /** Calls a streaming action. Clients and test kits implement this method; a turn's context does not. */
  invokeStreaming?<A extends AnyAction>(target: ActorAddress, action: A, argument: ArgInitOf<A>, options?: CallOptions): MessagesOf<A>;
}

/** A reference to one actor. Generated references extend it with a method for each action. */
export class ActorRef {
  /** The actor's address. */
  readonly $id: ActorAddress;
  readonly #invoker: Invoker;

  constructor(invoker: Invoker, id: ActorAddress) {
    this.#invoker = invoker;
    this.$id = id;
  }

  /** Calls an action. The methods of generated references delegate to this method. */
  async $call<A extends AnyAction>(
    action: A,
    argument: ArgInitOf<A>,
    options?: CallOptions,
  ): Promise<ReplyOf<A>> {
    checkOneArgument(action, options);
    return (await this.#invoker.invoke(this.$id, action, argument, options)).reply;
  }

  /** Calls a streaming action. The methods of generated references delegate to this method. */
  $stream<A extends AnyAction>(action: A, argument: ArgInitOf<A>, options?: CallOptions): MessagesOf<A> {
    checkOneArgument(action, options);
    if (this.#invoker.invokeStreaming === undefined) {
      throw new TypeError(`"${action.name}" is a streaming action, and a turn cannot read a stream: use ctx.tell, or call it from a client.`);
    }
    return this.#invoker.invokeStreaming(this.$id, action, argument, options);
  }
}

function checkOneArgument(action: AnyAction, options: unknown): void {
  if (options !== undefined && (typeof options !== "object" || options === null)) {
    // Without type checking, a second argument would be taken for the options and silently dropped.
    throw new CallboardError(
      Code.INVALID_ARGUMENT,
      "INVALID_ARGUMENT",
      `"${action.name}" was called with two arguments, but an action takes only one. The call was not sent; pass the values in one object.`,
    );
  }
}

/** The parameters of a reference's method. The argument is optional if the action takes none. */
export type CallArgs<A> = undefined extends ArgInitOf<A>
  ? [argument?: ArgInitOf<A>, options?: CallOptions]
  : [argument: ArgInitOf<A>, options?: CallOptions];

/** The methods that a reference has for the actions of a type. */
export type RefMethods<Actions extends ActionMap> = {
  readonly [K in keyof Actions]: (...args: CallArgs<Actions[K]>) => ResultOf<Actions[K]>;
};

/** A reference to an actor of a type. */
export type RefTo<Actions extends ActionMap> = ActorRef & RefMethods<Actions>;

/** Creates a reference with a method for each action of the type. */
export function refTo<Actions extends ActionMap>(
  invoker: Invoker,
  def: Pick<ActorDef<Actions>, "type" | "actions">,
  key: string,
): RefTo<Actions> {
  const ref = new ActorRef(invoker, { system: invoker.system, type: def.type, key });
  const methods: Record<string, unknown> = {};
  for (const [name, action] of Object.entries(def.actions)) {
    methods[name] = (argument: never, options?: CallOptions) =>
      action.streaming === true ? ref.$stream(action, argument, options) : ref.$call(action, argument, options);
  }
  return Object.assign(ref, methods) as RefTo<Actions>;
}

