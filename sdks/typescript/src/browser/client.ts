/** The methods of the browser client. Each one converts its arguments to a request, and frames to results. */
import type { ActorDef } from "../definition.js";
import { toMillis } from "../duration.js";
import { StreamAccumulator, type StreamPage, type StreamState } from "../streams/pages.js";
import { WorkflowRun } from "../workflow/run.js";
import type { Frame } from "./connection.js";
import { CallboardError, localError, notify } from "./errors.js";
import { parse, randomId, stringify } from "./json.js";
import { latest } from "./latest.js";
import { type ListReply, ListWatcher } from "./live-list.js";
import { type Request, Requests } from "./requests.js";
import type * as T from "./types.js";

const TIMEOUT_DEFAULT_MS = 30_000;
/** A day. Timers overflow at about 25 days. */
const TIMEOUT_MAX_MS = 86_400_000;
/** The number of messages that a node buffers per channel, and so may repeat after a reconnection. */
const SEEN_MESSAGES_MAX = 4_096;

/** A message of a live query: a whole page, or splices of the previous one. */
interface Update {
  rows?: unknown[];
  changes?: { index: number; remove: number; insert: unknown[] }[];
}

/** Creates a client. It connects on its first request, so it is safe to create during server-side rendering. */
export function connect(options: T.ConnectOptions): Client {
  return new Client(options);
}

/** Calls actors and follows channels, queries, logs and streams over one WebSocket. */
export class Client {
  readonly #requests: Requests;

  /** @throws TypeError if `server` is neither a URL nor a path. */
  constructor(options: T.ConnectOptions) {
    if (!/^(?:(?:http|ws)s?:\/)?\//.test(options.server)) {
      throw new TypeError(`The server "${options.server}" must begin with https://, http:// or /.`);
    }
    this.#requests = new Requests(options);
  }

  /** The status of the connection. */
  get status(): T.ConnectionStatus {
    return this.#requests.status;
  }

  /** Calls the listener whenever the status changes. */
  onStatus(listener: (status: T.ConnectionStatus) => void): T.Unsubscribe {
    this.#requests.listeners.add(listener);
    return () => void this.#requests.listeners.delete(listener);
  }

  /** Returns the actions of a JSON actor as typed methods: `client.ref<typeof Lot>("Lot", "vase").bid({ amount: 5 })`. */
  ref<Def extends ActorDef>(type: string, key = ""): T.ActorRef<Def> {
    return new Proxy({} as T.ActorRef<Def>, {
      // Awaiting or printing a reference must not call actions.
      get: (target, name): unknown =>
        typeof name === "symbol" || name in target || name === "then" || name === "toJSON"
          ? Reflect.get(target, name)
          : (argument: unknown, options?: T.CallOptions) => this.call({ type, key }, name, argument, options),
    });
  }

  /** Returns the handle for a run of a workflow: `client.workflow<typeof onboard>("Onboard", id).status()`. */
  workflow<Def extends T.WorkflowTypes = T.WorkflowTypes>(type: string, id: string): T.RunOf<Def> {
    return new WorkflowRun(id, async (action, argument, options = {}) => {
      const target = ordered("call", { type, key: id }, action, options);
      // A signal must not queue behind a wait for the result that depends on it.
      const { orderKey: _, ...unordered } = target;
      return this.#once(action === "run" || action === "result" ? unordered : target, argument, options);
    }, ({ signal }) => latest((onRow, onError) => this.watch<any>(type, "runStatus", { id }, ({ rows }) => rows.forEach(onRow), { onError }), signal));
  }

  /** Calls an action and returns its reply. Calls to one actor run in order. */
  async call<Reply = unknown>(actor: T.ActorAddress, action: string, argument?: unknown, options: T.CallOptions = {}): Promise<Reply> {
    return this.#once(ordered("call", actor, action, options), argument, options);
  }

  /** Makes a one-way call. Resolves when the node has accepted it. */
  async tell(actor: T.ActorAddress, action: string, argument?: unknown, options: T.CallOptions = {}): Promise<void> {
    await this.#once(ordered("tell", actor, action, options), argument, options);
  }

  /** Calls a streaming action. Resolves after the last message, when the turn has committed. */
  async stream<Message = unknown>(
    actor: T.ActorAddress,
    action: string,
    argument: unknown,
    onMessage: (message: Message) => void,
    options: T.CallOptions = {},
  ): Promise<void> {
    await this.#once(ordered("stream", actor, action, options), argument, options, onMessage);
  }

  /** Publishes a message to a channel. */
  async publish(channel: string, message: unknown, options: T.CallOptions = {}): Promise<void> {
    await this.#once({ fields: { op: "publish", channel }, requestId: requestIdOf(options) }, message, options);
  }

  /** Returns one page of a declared query. For a protobuf query, `Reply` is its reply message in ProtoJSON. */
  query<Row = unknown, Reply = T.Page<Row>>(
    type: string,
    name: string,
    parameters: object = {},
    options: T.PageOptions & T.RequestOptions = {},
  ): Promise<Reply> {
    return this.#once({ fields: { op: "call", type, action: name, query: true } }, withPage(parameters, options), options);
  }

  /** Returns one page of an ad-hoc query, which needs a FROM clause and the viewer role. */
  sql<Row = unknown>(sql: string, parameters: object = {}, options: T.SqlOptions = {}): Promise<T.Page<Row>> {
    const argument = withPage({ sql, parameters, allowScan: options.allowScan, scanBudget: options.scanBudget }, options);
    return this.#once({ fields: { op: "call", action: "$query" } }, argument, options);
  }

  /** Returns one page of an actor's log. */
  readLog<Value = unknown>({ type, key }: T.ActorAddress, options: T.ReadLogOptions = {}): Promise<T.LogPage<Value>> {
    const { after, before, limit, newestFirst, deletions } = options;
    const argument = { after, before, limit, newestFirst, deletions: deletions || undefined };
    return this.#once({ fields: { op: "call", type, key, action: "$log" } }, argument, options);
  }

  /** Calls `onPage` with one page of a declared query, and again whenever the page changes. */
  watch<Row = unknown, Reply = T.Page<Row>>(
    type: string,
    name: string,
    parameters: object,
    onPage: (page: Reply) => void,
    options: T.PageOptions & T.SubscriptionOptions = {},
  ): T.Unsubscribe {
    let rows: unknown[] | undefined;
    const fields = { op: "stream", type, action: name, query: true };
    return this.#subscription(fields, withPage(parameters, options), options, ({ value }) => {
      let page = value as Update;
      if (rows !== undefined && page.rows === undefined && page.changes !== undefined) {
        const { changes, ...rest } = page;
        for (const { index, remove, insert } of changes) {
          rows.splice(index, remove, ...insert);
        }
        page = { ...rest, rows };
      }
      // Keep a copy, because the callback may sort its array in place.
      rows = Array.isArray(page.rows) ? [...page.rows] : undefined;
      onPage(page as Reply);
    });
  }

  /** Calls `listener` with the first rows of a declared query, and again after each change. `loadMore` extends the list. */
  watchList<Row = unknown>(
    type: string,
    name: string,
    parameters: object,
    listener: (list: T.LiveList<Row>) => void,
    options: T.ListOptions & T.SubscriptionOptions = {},
  ): T.ListHandle {
    const { cursor, pageSize } = options;
    // Larger subscriptions must have the same parameters, even if the caller changes its object.
    const { fixed } = parse(stringify({ fixed: parameters })) as { fixed: object };
    const watcher = new ListWatcher<Row>(
      (listSize, onReply, onError) => this.watch<Row, ListReply>(type, name, fixed, onReply, { cursor, listSize, onError }),
      listener,
      (error) => report(error, options),
      pageSize,
    );
    return { loadMore: (count) => watcher.loadMore(count), unsubscribe: () => watcher.unsubscribe() };
  }

  /** Calls `onEntries` with the entries of a log, each once and in order. An array may be empty. */
  followLog<Value = unknown>(
    { type, key }: T.ActorAddress,
    onEntries: (entries: readonly T.LogEntry<Value>[]) => void,
    options: T.FollowLogOptions = {},
  ): T.Unsubscribe {
    const { last, onDeleted } = options;
    const log = { type, key, action: "$log" };
    const argument = { after: options.after ?? 0, deletions: onDeleted && true };
    let known: T.LogBounds | undefined;
    let isStopped = false;
    let stop: T.Unsubscribe;
    function receive(this: Request, { value }: Frame): void {
      const { entries, firstPosition, exists = true } = value as T.LogPage<Value>;
      argument.after = entries.at(-1)?.position ?? argument.after;
      this.value = stringify(argument);
      if (firstPosition !== undefined && (firstPosition !== known?.firstPosition || exists !== known.exists)) {
        known = { firstPosition, exists };
        notify(() => onDeleted?.({ firstPosition, exists }));
      }
      if (!isStopped) {
        onEntries(entries);
      }
    }
    const onError = (error: CallboardError): void => {
      if (!argument.deletions || error.reason !== "INVALID_ARGUMENT") {
        return report(error, options);
      }
      // Nodes before release 0.2.0 reject the field. An error with another cause occurs again.
      argument.deletions = undefined;
      follow();
    };
    const follow = (): void => {
      stop = this.#subscription({ op: "stream", ...log }, argument, { onError }, receive);
    };
    if (last === undefined) {
      follow();
    } else {
      stop = this.#subscription({ op: "call", ...log }, { newestFirst: true, limit: 1 }, options, ({ value }) => {
        argument.after = Math.max(argument.after, ((value as T.LogPage<Value>).entries[0]?.position ?? 0) - last);
        follow();
      });
    }
    return () => {
      isStopped = true;
      stop();
    };
  }

  /** Calls `onState` with the contents of a resumable stream, and again after each change, until a state is `done`. */
  followStream<Value = unknown>(
    { type, key }: T.ActorAddress,
    onState: (state: StreamState<Value>) => void,
    options: T.FollowStreamOptions = {},
  ): T.Unsubscribe {
    const accumulator = new StreamAccumulator<Value>();
    const fields = { op: "stream", type, key, action: "read" };
    return this.#subscription(fields, { after: options.after ?? 0 }, options, function (this: Request, { op, value }) {
      if (op === "message") {
        const state = accumulator.apply(value as StreamPage<Value>);
        this.value = stringify({ after: state.position });
        this.isComplete = state.done;
        onState(state);
      }
    });
  }

  /** Ends a resumable stream, and keeps its values. The writer learns of it with its next batch. */
  async stopStream(stream: T.ActorAddress, options: T.CallOptions = {}): Promise<void> {
    await this.call(stream, "stop", null, options);
  }

  /** Calls `onMessage` with each new message of a channel. After a reconnection, it resumes and drops duplicates. */
  subscribe<Message = unknown>(channel: string, onMessage: (message: Message) => void, options: T.ChannelOptions = {}): T.Unsubscribe {
    const fields = { op: "subscribe", channel, resume: "" };
    const seen = new Set<string>();
    return this.#subscription(fields, null, options, (frame) => {
      fields.resume = frame.resume ?? fields.resume;
      if (frame.op === "missed") {
        options.onMissed?.(frame.messages);
      } else if (frame.op === "subscribed") {
        options.onSubscribed?.();
      } else if (frame.op === "message" && !seen.has(frame.messageId)) {
        if (seen.add(frame.messageId).size > SEEN_MESSAGES_MAX) {
          seen.delete(seen.values().next().value as string);
        }
        onMessage(frame.value as Message);
      }
    });
  }

  /** Closes the connection for good. Pending calls fail with CANCELLED, and subscriptions end without an error. */
  close(): void {
    this.#requests.close();
  }

  #subscription(fields: Request["fields"], argument: unknown, options: T.SubscriptionOptions, receive: Request["receive"]): T.Unsubscribe {
    const fail = (error: CallboardError): void => {
      if (this.status.state !== "closed") {
        report(error, options);
      }
    };
    const cancel = this.#requests.start({ fields, value: stringify(argument), receive, fail });
    return () => cancel();
  }

  #once<Reply, Message>(target: Target, argument: unknown, options: T.CallOptions, onMessage?: (message: Message) => void): Promise<Reply> {
    const { signal, metadata, timeout = TIMEOUT_DEFAULT_MS } = options;
    let abort = (): void => {};
    return new Promise<Reply>((resolve, reject) => {
      const request: Request = {
        ...target,
        fields: { ...target.fields, metadata },
        value: stringify(argument),
        timeoutMs: Math.min(toMillis(timeout), TIMEOUT_MAX_MS),
        fail: reject,
        receive(frame) {
          request.hasOutput = true;
          if (frame.op === "result") {
            resolve(frame.value as Reply);
          }
          if (frame.metadata !== undefined) {
            options.onMetadata?.(frame.metadata);
          }
          if (frame.op === "message") {
            onMessage?.(frame.value as Message);
          }
        },
      };
      const cancel = this.#requests.start(request);
      abort = () => cancel({ ...localError("CANCELLED", "The request was aborted."), cause: signal?.reason });
      signal?.addEventListener("abort", abort);
      if (signal?.aborted) {
        abort();
      }
    }).finally(() => signal?.removeEventListener("abort", abort));
  }
}

type Target = Pick<Request, "fields" | "requestId" | "orderKey">;

function ordered(op: string, { type, key }: T.ActorAddress, action: string, options: T.CallOptions): Target {
  // The only actor of a named type can be addressed with or without its key.
  return { fields: { op, type, key, action }, requestId: requestIdOf(options), orderKey: `${type}/${key || type}` };
}

function requestIdOf({ idempotencyKey }: T.CallOptions): string {
  if (idempotencyKey === "") {
    throw new CallboardError(localError("INVALID_ARGUMENT", "The idempotency key is empty; pass 1 to 128 bytes, or omit it."));
  }
  return idempotencyKey ?? randomId();
}

function report(error: CallboardError, options: T.SubscriptionOptions): void {
  if (options.onError === undefined) {
    throw error;
  }
  options.onError(error);
}

function withPage(parameters: object, { cursor, pageSize, listSize }: T.PageOptions): object {
  return { cursor, pageSize, listSize, ...parameters };
}
