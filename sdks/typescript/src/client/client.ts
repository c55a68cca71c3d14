/**
 * The client, which calls actors from application code. It connects to one configured node, and fails over to the
 * next if that node becomes unavailable. In a cluster, it also sends calls directly to the nodes that own the actors.
 */
import { create } from "@bufbuild/protobuf";

import type { TypeOrName } from "../address.js";
import { addressToId, idToAddress, keyOf, typeName } from "../address.js";
import type { ActionMap, ActorDef, AnyAction, ArgInitOf, ReplyOf, StateOf } from "../definition.js";
import type { Duration } from "../duration.js";
import { toMillis } from "../duration.js";
import { onOrOff } from "../environment.js";
import { CallboardError, Code, errorFromWire } from "../errors.js";
import type { InvokeRequest, InvokeResponse } from "../gen/callboard/gateway/v1/gateway_pb.js";
import {
  GatewayService,
  GetStateRequestSchema,
  InvokeMode,
  PublishRequestSchema,
  SpawnRequestSchema,
  SubscribeRequestSchema,
} from "../gen/callboard/gateway/v1/gateway_pb.js";
import type { Payload } from "../gen/callboard/type/v1/type_pb.js";
import { requestIdOf } from "../ids.js";
import type { ActorAddress, CallOptions, Invoked, Invoker, MessagesOf, RefTo } from "../invoker.js";
import { ActorRef, refTo, reportReplyMetadata } from "../invoker.js";
import type { AnyChannel, HeardOn, SayOn } from "../message-channel.js";
import { channelOf } from "../message-channel.js";
import { readState } from "../state.js";
import { withActiveTrace } from "../telemetry.js";
import { toStringValues } from "../string-values.js";
import { unixMillis } from "../turn/outputs.js";
import type { ServerOptions } from "../wire/channel-factory.js";
import { ChannelFactory } from "../wire/channel-factory.js";
import type { WorkflowDef } from "../workflow/definition.js";
import type { WorkflowRun } from "../workflow/run.js";
import { readAction } from "./action-stream.js";
import { ActorTools } from "./actors.js";
import { CallOrder } from "./call-order.js";
import type { Attempts, CallLimits } from "./call.js";
import { runCall } from "./call.js";
import type { ToolOptions } from "./control.js";
import { Control } from "./control.js";
import { DeadLetters } from "./dead-letters.js";
import type { Activity, Failures, FailuresOptions, Hosts } from "./insight.js";
import { activityOf, failuresOf, hostsOf } from "./insight.js";
import { readLive } from "./live-stream.js";
import { ClientQueries } from "./queries.js";
import { Schedules } from "./schedules.js";
import { StreamTransport } from "./stream.js";
import type { SubscribeOptions, SubscriptionItem } from "./subscription.js";
import { subscribeWithRetry } from "./subscription.js";
import type { Transport } from "./transport.js";
import type { TraceOptions } from "./turns.js";
import { Trace } from "./turns.js";
import { UnaryTransport } from "./unary.js";
import { runOf } from "./workflow-runs.js";

/** Settings of a client. */
export interface ClientOptions extends ServerOptions {
  /** The system that contains the actors to call. Default: "default". */
  readonly system?: string;
  /** Whether calls share streams (the default) or are unary gRPC calls. */
  readonly transport?: "stream" | "unary";
  /**
   * Whether the stream transport sends calls directly to the nodes that own the actors. If false, the client connects
   * only to `server`. Default: the environment variable CALLBOARD_ROUTING, or else true.
   */
  readonly routing?: boolean;
  /** The default timeout of a call, including retries. Default: 30 s. */
  readonly timeout?: Duration;
  /** Metadata that is sent with every call. */
  readonly metadata?: Readonly<Record<string, string>>;
}

/** Options of a one-way call. Without `delay` or `at`, the call runs immediately. */
export type SendOptions = CallOptions &
  (
    | {
        /** How long to delay the call after the server accepts it. */
        readonly delay?: Duration;
        readonly at?: never;
      }
    | {
        readonly delay?: never;
        /** The time at which to run the call. */
        readonly at: Date;
      }
  );

/** The result of `client.publish`. */
export interface Published {
  /** The publication's request id. */
  readonly requestId: string;
  /** The number of actor types that subscribe to the channel. */
  readonly types: number;
}

/** The server's acknowledgement of a one-way call. */
export interface Accepted {
  /** The call's request id. */
  readonly requestId: string;
  /** True if the call is stored durably and survives any crash. False if it is held only in memory. */
  readonly durable: boolean;
  /** The name of the schedule that will make a delayed call; undefined for an immediate call. */
  readonly schedule: string | undefined;
}

/** The committed state of an actor. */
export interface ActorSnapshot<State> {
  /** True if the actor has ever had a committed turn. */
  readonly exists: boolean;
  /** The actor's state; undefined if it has none. */
  readonly state: State | undefined;
  /** The revision of the state. */
  readonly revision: bigint;
  /** The actor's tags. */
  readonly tags: Readonly<Record<string, string>>;
}

/** A union that lets TypeScript narrow `state` by checking `exists`. */
export type MaybeThere<State> =
  | { readonly exists: true; readonly state: State }
  | { readonly exists: false; readonly state: undefined };

export const DEFAULT_TIMEOUT: Duration = "30s";

/** A client for calling actors. Create one with `connect`. */
export class Client extends ClientQueries implements Invoker {
  /** The system that contains the actors that this client calls. */
  readonly system: string;
  /** Manages schedules. */
  readonly schedules: Schedules;
  /** Inspects and manages individual actors. */
  readonly actors: ActorTools;
  /** Manages dead letters: one-way calls and channel messages that could not be delivered. */
  readonly deadLetters: DeadLetters;
  readonly #control: Control;
  readonly #unary: UnaryTransport;
  readonly #transport: Transport;
  readonly #order = new CallOrder();
  /** The types that are known to be pooled. Calls to them are unordered. */
  readonly #pools = new Set<string>();
  readonly #timeoutMs: number;
  readonly #metadata: Readonly<Record<string, string>>;

  /** @throws TypeError if the connection settings are invalid. */
  constructor(options: ClientOptions = {}) {
    super();
    this.system = options.system ?? "default";
    const access = new ChannelFactory(options);
    const routing = options.routing ?? onOrOff("CALLBOARD_ROUTING") ?? true;
    this.#unary = new UnaryTransport(access);
    this.#transport = options.transport === "unary" ? this.#unary : new StreamTransport(access, routing);
    this.#timeoutMs = toMillis(options.timeout ?? DEFAULT_TIMEOUT);
    this.#metadata = options.metadata ?? {};
    const control = new Control(this.system, this.#unary, this.#timeoutMs);
    this.#control = control;
    this.schedules = new Schedules(control);
    this.actors = new ActorTools(control);
    this.deadLetters = new DeadLetters(control);
  }

  /**
   * Returns a reference to an actor. For a generated actor, use its client class instead, such as `CounterClient`.
   *
   * @param key The actor's key. It may be omitted for named and pooled types.
   */
  ref<Actions extends ActionMap>(def: Pick<ActorDef<Actions>, "type" | "actions" | "settings">, key = ""): RefTo<Actions> {
    if (def.settings?.pooled !== undefined) {
      this.#pools.add(def.type);
    }
    return refTo(this, def, key);
  }

  /** Returns the handle for a run of a workflow. The run need not exist yet. */
  workflow<Input, Result, Signals, Status = unknown>(def: WorkflowDef<Input, Result, Signals, Status>, id: string): WorkflowRun<Input, Result, Signals, CallOptions, Status> {
    const ref = new ActorRef(this, { system: this.system, type: def.type, key: keyOf(def, id, true) });
    return runOf(this, def, id, (action, argument, options) => ref.$call(action, argument, options));
  }

  /** Calls an action and waits for its reply. The methods of an actor reference call this method. */
  async invoke<A extends AnyAction>(
    target: ActorAddress,
    action: A,
    argument: ArgInitOf<A>,
    options?: CallOptions,
  ): Promise<Invoked<ReplyOf<A>>> {
    const response = await this.#run(target, action, argument, InvokeMode.SYNC, options);
    reportReplyMetadata(options, response.metadata);
    return {
      reply: decodeReply(action, response) as ReplyOf<A>,
      requestId: response.requestId,
      revision: response.revision,
      durable: response.durable,
    };
  }

  /** Calls a streaming action. The methods of an actor reference call this method. */
  async *invokeStreaming<A extends AnyAction>(
    target: ActorAddress,
    action: A,
    argument: ArgInitOf<A>,
    options: CallOptions = {},
  ): MessagesOf<A> {
    const request = (): InvokeRequest => this.#request(target, action, argument, InvokeMode.SYNC, options);
    const limits = this.#limits(options);
    const messages = action.query ? readLive(this.#unary, request, limits) : readAction(this.#unary, request(), limits, options);
    for await (const message of messages) {
      yield decodeReply(action, message) as ReplyOf<A>;
    }
  }

  /**
   * Makes a one-way call, immediately or after a delay. Resolves when the server has accepted the call, without waiting
   * for the action to run.
   *
   * @throws CallboardError if the call was not accepted.
   */
  async send<A extends AnyAction>(
    target: ActorRef | ActorAddress,
    action: A,
    argument: ArgInitOf<A>,
    options?: SendOptions,
  ): Promise<Accepted> {
    const address = target instanceof ActorRef ? target.$id : target;
    const accepted = await this.#run(address, action, argument, InvokeMode.ASYNC, options);
    const { requestId, durable, schedule } = accepted;
    return { requestId, durable, schedule: schedule || undefined };
  }

  /**
   * Publishes a message to a channel. Resolves once the message is guaranteed to reach all exactly-once subscribers.
   *
   * @throws CallboardError if the message was not published.
   */
  async publish<const C extends string | AnyChannel>(
    channel: C,
    message: SayOn<C>,
    options: CallOptions = {},
  ): Promise<Published> {
    const now = Date.now();
    const { name, message: codec } = channelOf(channel);
    const value = codec.encode(message);
    const limits = this.#limits(options);
    const request = create(PublishRequestSchema, {
      system: this.system,
      channel: name,
      message: value === undefined ? { case: undefined } : { case: "payload", value },
      requestId: requestIdOf(options.idempotencyKey, now),
      createdAtMs: BigInt(now),
      metadata: this.#metadataOf(options),
      timeoutMs: limits.timeoutMs,
    });
    const stamp = (): void => {
      request.ageMs = BigInt(Math.max(0, Date.now() - now));
    };
    const { types } = await this.#unary.query(GatewayService.method.publish, request, limits, now, stamp);
    return { requestId: request.requestId, types };
  }

  /**
   * Subscribes to channels: `for await (const item of client.subscribe(["news"]))`. Each item is a message, or a
   * `missed` marker where messages were lost. The subscription resumes after a lost connection, and ends when you leave
   * the loop or abort its signal.
   *
   * @throws CallboardError during iteration, if the server rejects the subscription or the signal is aborted.
   */
  subscribe<const C extends string | AnyChannel>(
    channels: C | readonly C[],
    options: SubscribeOptions = {},
  ): AsyncGenerator<SubscriptionItem<HeardOn<C>>, void, undefined> {
    const channelList = Array.isArray(channels) ? (channels as readonly C[]) : [channels as C];
    const typed = new Map<string, AnyChannel>();
    const names = channelList.map((channel) => {
      if (typeof channel === "string") {
        return channel;
      }
      typed.set(channel.name, channel);
      return channel.name;
    });
    const source = {
      open: (resumeToken: string) =>
        this.#unary.open(
          GatewayService.method.subscribe,
          create(SubscribeRequestSchema, { system: this.system, channels: names, resumeToken, asJsonText: true }),
        ),
      explain: (address: string, error: unknown) => this.#unary.explain(address, error),
    };
    return subscribeWithRetry(source, typed, options) as AsyncGenerator<SubscriptionItem<HeardOn<C>>, void, undefined>;
  }

  /** Reads the committed state of an actor, without activating it. */
  async getState<Def extends ActorDef>(def: Def, key?: string): Promise<ActorSnapshot<StateOf<Def>> & MaybeThere<StateOf<Def>>> {
    const actor = addressToId({ system: this.system, type: def.type, key: keyOf(def, key, false) || def.type });
    const answer = await this.#unary.query(
      GatewayService.method.getState,
      create(GetStateRequestSchema, { actor }),
      this.#limits({}),
    );
    const snapshot = { exists: answer.exists, state: readState(def, answer.state) } as MaybeThere<StateOf<Def>>;
    return { ...snapshot, revision: answer.revision, tags: answer.tags };
  }

  /**
   * Activates up to 1,000 actors without calling an action.
   *
   * @throws CallboardError with the first failure, if any actor could not be activated.
   */
  async spawn(def: Pick<ActorDef, "type">, keys: readonly string[]): Promise<readonly ActorAddress[]> {
    const actors = keys.map((key) => addressToId({ system: this.system, type: def.type, key }));
    const request = create(SpawnRequestSchema, { actors });
    const { results } = await this.#unary.query(GatewayService.method.spawn, request, this.#limits({}));
    const refused = results.find((result) => result.error !== undefined)?.error;
    if (refused !== undefined) {
      throw errorFromWire(refused);
    }
    return results.map(({ actor }) => idToAddress(actor));
  }

  /**
   * Returns the most recent failed turns of one type or of all types, with stack traces. Nodes keep only a few failures
   * in memory for each action and error reason.
   */
  async failures(def?: TypeOrName, options: FailuresOptions = {}): Promise<Failures> {
    return failuresOf(this.#control, def === undefined ? "" : typeName(def), options);
  }

  /**
   * Returns cluster-wide statistics for one type or for all types: actor counts, turn counts, latencies and failures.
   */
  async activity(def?: TypeOrName, options?: ToolOptions): Promise<Activity> {
    return activityOf(this.#control, def === undefined ? "" : typeName(def), options);
  }

  /** Lists the host sessions of all nodes. */
  hosts(options?: ToolOptions): Promise<Hosts> {
    return hostsOf(this.#control, options);
  }

  /**
   * Starts a live trace, which yields a type's turns as they complete until a limit is reached. Resolves when the trace
   * has started.
   */
  async trace(def: TypeOrName, options: TraceOptions = {}): Promise<Trace> {
    return Trace.open(this.#unary, this.system, typeName(def), options, this.#limits(options));
  }

  /** Closes the connection. Pending calls fail with CLIENT_CLOSED. */
  close(): void {
    this.#transport.close();
    this.#unary.close();
  }

  async #run(
    target: ActorAddress,
    action: AnyAction,
    argument: unknown,
    mode: InvokeMode,
    options: SendOptions = {},
  ): Promise<InvokeResponse> {
    const request = this.#request(target, action, argument, mode, options);
    const now = Number(request.createdAtMs);
    const isOrdered = !action.query && !action.unordered && request.delayMs === 0n && request.dueAtMs === 0n && !this.#pools.has(target.type);
    const attempts: Attempts<InvokeResponse> = {
      createdAtMs: now,
      requestId: request.requestId,
      enqueue: isOrdered ? (send) => this.#order.join(addressToId(target), request.requestId, send) : undefined,
      attempt: (leftMs, done, afterRequestId, pin) => {
        request.afterRequestId = afterRequestId;
        request.timeoutMs = leftMs;
        // Send the call's age, which is correct even if the local clock is offset from the server's.
        request.ageMs = BigInt(Math.max(0, Date.now() - now));
        return this.#transport.attempt(request, done, pin);
      },
    };
    const response = await runCall(attempts, this.#limits(options));
    return { ...response, requestId: response.requestId || request.requestId };
  }

  #request(target: ActorAddress, action: AnyAction, argument: unknown, mode: InvokeMode, options: SendOptions): InvokeRequest {
    const { delay, at } = options as { delay?: Duration; at?: Date };
    const now = Date.now();
    const value = action.input.encode(argument) as Payload | undefined;
    return {
      $typeName: "callboard.gateway.v1.InvokeRequest",
      actor: addressToId(target),
      action: action.name,
      argument: value === undefined ? { case: undefined } : { case: "payload", value },
      requestId: requestIdOf(options.idempotencyKey, now),
      createdAtMs: BigInt(now),
      timeoutMs: 0,
      metadata: this.#metadataOf(options),
      mode,
      afterRequestId: "",
      delayMs: BigInt(delay === undefined ? 0 : toMillis(delay)),
      dueAtMs: BigInt(at === undefined ? 0 : unixMillis(at)),
    };
  }

  #metadataOf(options: CallOptions): Record<string, string> {
    return withActiveTrace(toStringValues({ ...this.#metadata, ...options.metadata }, "metadata"));
  }

  #limits(options: CallOptions): CallLimits {
    return {
      timeoutMs: options.timeout === undefined ? this.#timeoutMs : toMillis(options.timeout),
      retry: options.retry ?? true,
      signal: options.signal,
    };
  }
}

/**
 * Creates a client. It connects on the first call, and reconnects whenever the connection is lost.
 *
 * @param server The host:port of one or more nodes, or an options object. Default: the environment variable
 *   CALLBOARD_SERVER, or 127.0.0.1:7070 if it is unset.
 */
export function connect(server?: string | readonly string[] | ClientOptions): Client {
  const isAddress = typeof server === "string" || Array.isArray(server);
  return new Client(isAddress ? { server: server as string | readonly string[] } : (server as ClientOptions | undefined));
}

function decodeReply(action: AnyAction, { reply }: InvokeResponse): unknown {
  try {
    return action.output.decode(reply.case === "payload" ? reply.value : undefined);
  } catch (error) {
    throw new CallboardError(
      Code.INTERNAL,
      "INVALID_REPLY_PAYLOAD",
      `The reply of "${action.name}" cannot be decoded: ${String(error)}. The action did run.`,
      { cause: error },
    );
  }
}
