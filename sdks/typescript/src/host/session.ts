/**
 * A host session: one stream to one node, from Hello until the stream closes. Its `NodeConnection` opens the next
 * session. The session handles all frames synchronously and never awaits.
 */
import type { ClientDuplexStream, ServiceError } from "@grpc/grpc-js";

import { addressText, idToAddress } from "../address.js";
import { descriptorSetOf } from "../binding.js";
import { CallboardError, Code, errorFromWire, errorToWire } from "../errors.js";
import type { Limits, NodeFrame, Topology, Turn, TurnRun, Welcome } from "../gen/callboard/host/v1/host_pb.js";
import type { ActorAddress } from "../invoker.js";
import type { Logger } from "../logger.js";
import type { CallRequest } from "../turn/calls.js";
import type { TurnCompletion, TurnEnvironment } from "../turn/execution.js";
import { Execution } from "../turn/execution.js";
import { BatchWriter } from "../wire/batch.js";
import { MessageStream } from "../wire/message-stream.js";
import type { AttemptRegistry } from "./attempt-registry.js";
import type { HostedTypes } from "./bindings.js";
import { definitionsOf } from "./bindings.js";
import { watchDeadline } from "./deadline.js";
import { supportedEnd, unsupportedFeature } from "./features.js";
import type { HostIdentity } from "./frames.js";
import * as frames from "./frames.js";
import { decodeFrames } from "./node-frames.js";
import { SessionWorkflows } from "./session-workflows.js";
import { FIRST_WRITE_INDEX, StreamWrites } from "./stream-writes.js";
import type { StrictLimit } from "./strict-limit.js";
import type { TurnQueueEvents } from "./turn-queue.js";
import { TurnQueue } from "./turn-queue.js";
import { TurnScheduler } from "./turn-scheduler.js";
import { RecentIds } from "./recent-ids.js";

/** The gRPC stream of a session, which carries encoded messages in both directions. */
export type SessionStream = ClientDuplexStream<Buffer, Buffer>;

/** The configuration of a session. */
export interface SessionConfig extends HostedTypes {
  readonly identity: HostIdentity;
  readonly system: string;
  readonly logger: Logger;
  readonly strictLimit: StrictLimit;
  readonly attempts: AttemptRegistry;
}

/** The events that a session reports to its `NodeConnection`. */
export interface SessionEvents {
  /** The node sent Welcome. Return false to close the session before it registers any types. */
  welcomed(welcome: Welcome): boolean;
  /** The cluster's membership changed. */
  topology(topology: Topology): void;
  /** The node has registered the types, and may send turns. */
  registered(): void;
  /** The node rejected the types. */
  refused(error: CallboardError): void;
  /** The node is draining and all of its turns have finished, so a new session should be opened. */
  left(): void;
  /** The stream closed. `error` is undefined after a clean shutdown. */
  closed(error: Error | undefined): void;
}

/** How long to wait for Welcome. */
const WELCOME_TIMEOUT_MS = 10_000;
/** How long the node may take to close the stream after the host has closed its side. */
const CLOSE_TIMEOUT_MS = 2_000;

/** A host's side of one stream. */
export class Session implements TurnQueueEvents {
  readonly #stream: SessionStream;
  readonly #config: SessionConfig;
  readonly #events: SessionEvents;
  readonly #writer: BatchWriter;
  readonly #environment: TurnEnvironment;
  readonly #queues = new Map<string, TurnQueue>();
  readonly #scheduler: TurnScheduler;
  readonly #turns = new Map<bigint, Execution>();
  readonly #workflows: SessionWorkflows;
  readonly #seen = new RecentIds();
  readonly #writes = new StreamWrites((frame) => this.#writer.push(frame));
  #unwatched: Execution[] = [];
  #limits: Limits | undefined;
  #nodeMinor = 0;
  #registerId = 0n;
  #credits: number;
  #strictLimit: StrictLimit | undefined;
  #welcomed = false;
  #timeout: NodeJS.Timeout | undefined;
  #drainRequested = false;
  #closing = false;
  #drained = false;
  #nodeDraining = false;
  #halfClosed = false;
  #closed = false;

  constructor(stream: SessionStream, config: SessionConfig, credits: number, events: SessionEvents) {
    this.#stream = stream;
    this.#config = config;
    this.#credits = credits;
    this.#events = events;
    this.#writer = new BatchWriter(new MessageStream(stream, (message) => this.#receive(message)), () => this.#watchTurns());
    this.#environment = {
      logger: config.logger,
      now: Date.now,
      call: (turn, request) => this.#sendCall(turn, request),
      write: ({ spec }, write) => this.#writes.send(spec.turnId, write),
      alive: (turn) => this.#sendHeartbeat([turn]),
      message: (turn, message) => this.#writer.push(frames.message(turn.spec.turnId, message, this.#limits)),
    };
    this.#workflows = new SessionWorkflows(config, (frame) => this.#writer.push(frame), this.#writes, () => this.#closeIfDone());
    this.#scheduler = new TurnScheduler((waiting) => this.#sendHeartbeat(waiting));
    stream.on("error", (error: ServiceError) => this.#close(error));
    stream.on("end", () => this.#close(undefined));
    this.#writer.push(frames.hello(config.identity, credits));
    this.#timeout = setTimeout(
      () => this.abort(new Error("The server did not respond to Hello within 10 s.")),
      WELCOME_TIMEOUT_MS,
    );
  }

  /** Registers the types. The result is reported through the `registered` or `refused` event. */
  register(): void {
    const { defs, workflows, types } = definitionsOf(this.#config);
    const refusal = unsupportedFeature(types, defs, workflows, this.#nodeMinor);
    if (refusal !== undefined) {
      this.#events.refused(refusal);
      return;
    }
    this.#registerId += 1n;
    this.#writer.push(frames.register(this.#registerId, this.#config.system, types, descriptorSetOf([...defs, ...workflows])));
  }

  /** Sets the maximum number of concurrent turns. A strict limit is not divided. */
  setCredits(share: number): void {
    const credits = this.#strictLimit?.turnsMax ?? share;
    if (credits !== this.#credits && !this.#closed) {
      this.#credits = credits;
      this.#writer.push(frames.credit(credits));
    }
  }

  /** True once the node sends no more turns, and all turns have finished. */
  get isDrained(): boolean {
    return this.#drained && this.#turns.size + this.#workflows.executions.size === 0;
  }

  /** Asks the node to stop sending turns, but keeps the stream for the updates of attempts. */
  requestDrain(permanent: boolean): void {
    if (!this.#drainRequested && !this.#nodeDraining) {
      this.#drainRequested = true;
      this.#writer.push(frames.drain(permanent));
    }
  }

  /** Asks the node to stop sending turns. The stream is closed when the last turn has finished. */
  drain(permanent: boolean): void {
    this.#closing = true;
    this.requestDrain(permanent);
    this.#closeIfDone();
  }

  /** Closes the session immediately. The results of running turns are dropped. */
  abort(error: Error | undefined): void {
    if (!this.#closed) {
      this.#close(error);
      this.#stream.cancel();
    }
  }

  // === incoming frames ===

  #receive(message: Buffer): void {
    if (this.#closed) {
      return;
    }
    let received: readonly NodeFrame["frame"][];
    try {
      received = decodeFrames(message);
    } catch (error) {
      this.abort(new Error("The server sent a message that cannot be decoded.", { cause: error }));
      return;
    }
    const touched: TurnQueue[] = [];
    for (const frame of received) {
      if (frame.case === "run") {
        const queue = this.#accept(frame.value);
        if (queue !== undefined) {
          touched.push(queue);
        }
      } else {
        this.#control(frame);
      }
    }
    // Start turns last, so that control frames are handled before an action can block the thread.
    this.#writer.flushAfter(() => this.#scheduler.add(touched));
  }

  #control(frame: NodeFrame["frame"]): void {
    switch (frame.case) {
      case "welcome":
        return this.#welcome(frame.value);
      case "registered":
        if (frame.value.registerId === this.#registerId) {
          this.#registered(frame.value.error && errorFromWire(frame.value.error));
        }
        return;
      case "cancel":
        this.#workflows.receive(frame);
        return this.#turns.get(frame.value.turnId)?.abort("cancelled");
      case "window":
        return this.#turns.get(frame.value.turnId)?.stream?.grant(frame.value.bytes);
      case "callResult":
        return this.#callResult(frame.value);
      case "ping":
        return this.#writer.push(frames.pong(frame.value.nonce));
      case "drained":
        // This frame counts only if the host has asked to drain.
        this.#drained ||= this.#drainRequested;
        return this.#closeIfDone();
      case "draining":
        this.#config.logger.log("info", "the node is draining; finishing running turns, then reconnecting", {});
        this.#nodeDraining = true;
        this.#drained = true;
        return this.#closeIfDone();
      case "topology":
        return this.#events.topology(frame.value);
      default:
        // "deactivated" needs no handling, because this host caches no state. Frames of later versions are ignored too.
        return this.#workflows.receive(frame);
    }
  }

  #welcome(welcome: Welcome): void {
    if (this.#welcomed) {
      return;
    }
    this.#welcomed = true;
    clearTimeout(this.#timeout);
    this.#workflows.welcome = welcome;
    this.#limits = welcome.limits;
    this.#nodeMinor = welcome.protocolMinor;
    this.#strictLimit = welcome.strictLimit ? this.#config.strictLimit : undefined;
    this.#strictLimit?.sessions.add(this.#turns).add(this.#workflows.executions);
    if (welcome.limits !== undefined && welcome.limits.messageBytesMax > 0) {
      this.#writer.maxBytes = welcome.limits.messageBytesMax;
    }
    this.#config.logger.log("debug", "session opened", {
      session: welcome.sessionId,
      node: welcome.nodeId,
      server: welcome.serverVersion,
    });
    if (!this.#events.welcomed(welcome)) {
      this.abort(undefined);
      return;
    }
    this.register();
  }

  #registered(error: CallboardError | undefined): void {
    if (error === undefined) {
      this.#workflows.attach();
      this.#events.registered();
    } else {
      this.#events.refused(error);
    }
  }

  #callResult({ turnId, callIndex, outcome }: Extract<NodeFrame["frame"], { case: "callResult" }>["value"]): void {
    const end = outcome.case === "error" ? outcome : ({ case: "reply", value: outcome.value } as const);
    return callIndex >= FIRST_WRITE_INDEX ? this.#writes.settle(turnId, callIndex, end) : this.#turns.get(turnId)?.calls.settle(callIndex, end);
  }

  /** Queues the new turns of a run. Returns the activation's queue, or undefined if no turn was queued. */
  #accept(run: TurnRun): TurnQueue | undefined {
    const actor = idToAddress(run.actor);
    const binding = this.#config.bindings.get(actor.type);
    const first = run.turns[0];
    if (run.state.case === "stateToken" && first !== undefined) {
      // A state token refers to a cached state, but this host has no cache, as it announced in Hello. Ask the node to
      // send the full state.
      this.#writer.push(frames.stateMissing(first.turnId));
      return undefined;
    }
    if (this.#strictLimit?.admit() === false) {
      this.#writer.push(frames.decline(run));
      return undefined;
    }
    const turns: Execution[] = [];
    for (const turn of run.turns) {
      if (!this.#seen.add(turn.turnId)) {
        continue;
      }
      if (binding === undefined) {
        this.#execute(run, actor, turn);
        continue;
      }
      const execution = new Execution(binding, frames.specOf(run, actor, turn), this.#environment);
      this.#turns.set(turn.turnId, execution);
      turns.push(execution);
    }
    if (turns.length === 0) {
      return undefined;
    }
    const id = `${run.activationId}/${actor.type}/${actor.key}`;
    let queue = this.#queues.get(id);
    if (queue === undefined) {
      queue = new TurnQueue(id, this);
      this.#queues.set(id, queue);
    }
    const state = run.state.case === "stateFull" ? run.state.value : undefined;
    queue.add({ image: { state, tags: run.tags }, turns });
    return queue;
  }

  /** Starts the execution of a workflow. */
  #execute(run: TurnRun, actor: ActorAddress, turn: Turn): void {
    const def = this.#config.workflows.get(actor.type);
    if (def === undefined || turn.execution === undefined) {
      return this.#writer.push(frames.result(turn.turnId, this.#unknownType(actor, turn)));
    }
    this.#workflows.start(def, frames.specOf(run, actor, turn), turn.execution);
  }

  #unknownType(actor: ActorAddress, { action, attempt, requestId }: Turn): TurnCompletion {
    const why = `This host does not serve actors of type "${actor.type}". The action did not run.`;
    const error = new CallboardError(Code.NOT_FOUND, "UNKNOWN_ACTION", why);
    const facts = { actor: addressText(actor), action, attempt, requestId, reason: error.reason, why };
    this.#config.logger.log("error", "a turn could not be run", facts);
    return { outcome: { case: "error", value: errorToWire(error, false) } };
  }

  // === turns ===

  /** @internal */
  ready(queue: TurnQueue): void {
    if (!this.#closed) {
      this.#scheduler.add([queue]);
    }
  }

  /** @internal */
  started(turn: Execution): void {
    this.#unwatched.push(turn);
    this.#writer.schedule();
  }

  /** @internal */
  finished(turn: Execution, end: TurnCompletion): TurnCompletion {
    const { turnId } = turn.spec;
    const supported = supportedEnd(end, this.#nodeMinor);
    const { sent, frame } = frames.resultWithin(turnId, supported, turn.replyMetadata, this.#limits, this.#writer.maxBytes);
    turn.logIfDiscarded(end, sent);
    this.#writer.push(frame);
    this.#turns.delete(turnId);
    this.#writes.forget(turnId);
    clearTimeout(turn.timer);
    return sent;
  }

  /** @internal */
  idle(queue: TurnQueue): void {
    this.#queues.delete(queue.id);
    if (this.#drained) {
      this.#closeIfDone();
    }
  }

  #sendHeartbeat(turns: readonly Execution[]): void {
    if (!this.#closed) {
      this.#writer.push(frames.alive(turns.map(({ spec }) => spec.turnId)));
    }
  }

  #sendCall(turn: Execution, request: CallRequest): void {
    const refusal = frames.callTooLarge(request, this.#limits);
    if (refusal !== undefined) {
      turn.calls.settle(request.index, { case: "error", value: refusal });
    } else if (!this.#closed) {
      this.#writer.push(frames.turnCall(turn.spec.turnId, request));
    }
  }

  /**
   * Starts timeout timers for the turns that are still running. This is deferred because most turns finish before they
   * need a timer.
   */
  #watchTurns(): void {
    const started = this.#unwatched;
    this.#unwatched = [];
    started.forEach(watchDeadline);
  }

  // === shutdown ===

  #closeIfDone(): void {
    if (this.isDrained && (this.#closing || this.#nodeDraining) && !this.#closed && !this.#halfClosed) {
      this.#halfClosed = true;
      this.#workflows.close();
      this.#writer.flushAll();
      this.#stream.end();
      clearTimeout(this.#timeout);
      this.#timeout = setTimeout(() => this.abort(undefined), CLOSE_TIMEOUT_MS);
      if (this.#nodeDraining && !this.#closing) {
        this.#events.left();
      }
    }
  }

  #close(error: Error | undefined): void {
    if (this.#closed) {
      return;
    }
    this.#closed = true;
    clearTimeout(this.#timeout);
    this.#writer.close();
    for (const turn of this.#turns.values()) {
      clearTimeout(turn.timer);
      turn.abort("detached");
    }
    this.#turns.clear();
    this.#strictLimit?.sessions.delete(this.#turns);
    this.#workflows.close();
    this.#strictLimit?.sessions.delete(this.#workflows.executions);
    this.#queues.clear();
    this.#scheduler.clear();
    this.#events.closed(error);
  }
}
