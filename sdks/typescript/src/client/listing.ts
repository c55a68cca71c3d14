/** Lists actors and their status. */
import { idToAddress } from "../address.js";
import type { CallboardError } from "../errors.js";
import { errorFromWire } from "../errors.js";
import type { Actor, HeldCall as WireHeldCall } from "../gen/callboard/control/v1/control_pb.js";
import { ActorCondition as Condition, ActorFilter, ActorOrder, ActorsService } from "../gen/callboard/control/v1/control_pb.js";
import type { PendingCall as WirePendingCall } from "../gen/callboard/control/v1/insight_pb.js";
import type { ActorAddress } from "../invoker.js";
import { toStringValues } from "../string-values.js";
import type { Control, ToolOptions } from "./control.js";
import { dateOf } from "./control.js";
import type { HostRef } from "./turns.js";
import { readHostRef } from "./turns.js";

/** Options of `client.actors.list`. */
export interface ListOptions extends ToolOptions {
  /** The prefix that an actor's key must start with. */
  readonly prefix?: string;
  /** The tags to filter by. An actor must have all of them. */
  readonly tags?: Readonly<Record<string, string>>;
  /**
   * The status to filter by. "busy" selects actors with waiting or running calls. "stuck" selects busy actors that have
   * not completed a call for five seconds. "failing" selects actors that have an error in `trouble`.
   */
  readonly only?: "busy" | "stuck" | "failing";
  /**
   * The size to sort by, largest first. By default, actors are sorted by key. Sorting by "state" makes the node scan
   * every actor of the type.
   */
  readonly largest?: "mailbox" | "state";
  /**
   * The maximum number of actors to list. Default: all. With `largest`, the default is 100 and the maximum is 1,000.
   */
  readonly limit?: number;
  /**
   * A callback for incomplete pages. It receives the ids of the nodes that did not respond, whose in-memory data is
   * missing from the page.
   */
  readonly onSilent?: (nodes: readonly number[]) => void;
}

/** An actor's current activity, or the reason why its next call is waiting. */
export type ActorCondition = "inactive" | "idle" | "running" | "loading" | "committing" | "no-host" | "queued" | "retrying" | "passed-on";

/** A call that is running or waiting in an actor's mailbox. */
export interface HeldCall {
  readonly action: string;
  readonly requestId: string;
  /** When the call's turn started or, for a waiting call, when it arrived. */
  readonly since: Date;
  /** The number of times the call has been dispatched to a host. */
  readonly attempts: number;
  /** The host that is running the call; undefined for a waiting call. */
  readonly host: HostRef | undefined;
}

/** A named timer, tell or broadcast that a turn has committed and that has not been delivered yet. */
export interface PendingCall {
  /** The name of the timer; empty for a tell or a broadcast. */
  readonly timer: string;
  /** The actor to call; undefined for a broadcast. */
  readonly target: ActorAddress | undefined;
  /** The action to call; empty for a broadcast. */
  readonly action: string;
  /** The channel of a broadcast. */
  readonly channel: string;
  /** The request id. Pass it to `actors.cancel` to cancel the call before it is due. */
  readonly requestId: string;
  /** When the call is due; undefined if it has no delay. */
  readonly dueAt: Date | undefined;
  /** When the turn that created the call finished. */
  readonly createdAt: Date;
}

/** The status of an actor, as reported by the node that owns it. */
export interface ActorInfo {
  readonly actor: ActorAddress;
  /** True if the actor is in memory. */
  readonly active: boolean;
  /** The revision of the actor's committed state; 0 if there is none. */
  readonly revision: bigint;
  /** The size of the committed state in bytes. */
  readonly stateBytes: number;
  /** When the state was last committed. */
  readonly updatedAt: Date | undefined;
  /** The id of the node that owns the actor; 0 if it has no owner. */
  readonly nodeId: number;
  /** The number of waiting and running calls. */
  readonly mailbox: number;
  readonly condition: ActorCondition;
  /** True if the actor has calls and has not completed any for five seconds. */
  readonly stuck: boolean;
  /** The call that is currently running. */
  readonly running: HeldCall | undefined;
  /** The first 20 waiting calls. `list` leaves this empty. */
  readonly waiting: readonly HeldCall[];
  /** The first 100 undelivered timers, tells and broadcasts, ordered by due time. `list` leaves this empty. */
  readonly pending: readonly PendingCall[];
  /** True if there are more undelivered calls than `pending` contains. */
  readonly morePending: boolean;
  /** The most recent error that prevents the actor's calls from running. */
  readonly trouble: CallboardError | undefined;
}

const PAGE_MAX = 1_000;
const LARGEST_DEFAULT = 100;
const FILTERS = { busy: ActorFilter.BUSY, stuck: ActorFilter.STUCK, failing: ActorFilter.FAILING } as const;
const ORDERS = { mailbox: ActorOrder.MAILBOX, state: ActorOrder.STATE } as const;
const CONDITIONS = new Map<number, ActorCondition>([
  [Condition.IDLE, "idle"],
  [Condition.RUNNING, "running"],
  [Condition.LOADING, "loading"],
  [Condition.COMMITTING, "committing"],
  [Condition.NO_HOST, "no-host"],
  [Condition.QUEUED, "queued"],
  [Condition.RETRYING, "retrying"],
  [Condition.PASSED_ON, "passed-on"],
]);

/** Lists the actors of a type, page by page. @internal */
export async function* listActors(control: Control, type: string, options: ListOptions): AsyncGenerator<ActorInfo, void, undefined> {
  const { only, largest } = options;
  let left = limitOf(options);
  const request = {
    system: control.system,
    type,
    keyPrefix: options.prefix ?? "",
    tags: toStringValues(options.tags ?? {}, "tags"),
    only: only === undefined ? ActorFilter.UNSPECIFIED : choice(FILTERS, only, "only"),
    order: largest === undefined ? ActorOrder.UNSPECIFIED : choice(ORDERS, largest, "largest"),
    pageSize: Math.min(left, PAGE_MAX),
    pageToken: "",
  };
  let best: ActorInfo[] = [];
  do {
    const page = await control.call(ActorsService.method.listActors, request, options);
    if (page.silentNodes.length > 0) {
      options.onSilent?.(page.silentNodes.map(Number));
    }
    const actors = page.actors.slice(0, left).map(readActor);
    if (largest === "state") {
      // Each page is sorted only within its own key range, so merge the pages.
      best = [...best, ...actors].sort((a, b) => b.stateBytes - a.stateBytes).slice(0, left);
    } else {
      yield* actors;
      left -= actors.length;
    }
    request.pageToken = page.nextPageToken;
  } while (request.pageToken !== "" && left > 0);
  yield* best;
}

function limitOf({ limit, largest }: ListOptions): number {
  if (limit === undefined) {
    return largest === undefined ? Infinity : LARGEST_DEFAULT;
  }
  if (!Number.isInteger(limit) || limit < 1 || (largest !== undefined && limit > PAGE_MAX)) {
    throw new RangeError(`limit must be an integer of at least 1, and at most ${PAGE_MAX} if largest is set; got ${limit}.`);
  }
  return limit;
}

/** Looks up an option value, and throws if it is unknown. Ignoring a misspelt filter would list every actor. */
function choice<T>(choices: Readonly<Record<string, T>>, given: string, name: string): T {
  if (!Object.hasOwn(choices, given)) {
    throw new TypeError(`${name} must be one of ${Object.keys(choices).join(", ")}; got "${given}".`);
  }
  return choices[given] as T;
}

/** @internal */
export function readActor(from: Actor): ActorInfo {
  return {
    actor: idToAddress(from.actor),
    active: from.active,
    revision: from.revision,
    stateBytes: Number(from.stateBytes),
    updatedAt: dateOf(from.updatedAtMs),
    nodeId: Number(from.shard?.nodeId ?? 0n),
    mailbox: from.mailboxDepth,
    condition: CONDITIONS.get(from.condition) ?? "inactive",
    stuck: from.stuck,
    running: from.running && readHeld(from.running),
    waiting: from.waiting.map(readHeld),
    pending: from.pending.map(readPending),
    morePending: from.morePending,
    trouble: from.trouble && errorFromWire(from.trouble),
  };
}

function readPending({ timer, target, action, channel, requestId, dueAtMs, createdAtMs }: WirePendingCall): PendingCall {
  const times = { dueAt: dateOf(dueAtMs), createdAt: new Date(Number(createdAtMs)) };
  return { timer, target: target && idToAddress(target), action, channel, requestId, ...times };
}

function readHeld({ action, requestId, sinceMs, attempts, host }: WireHeldCall): HeldCall {
  return { action, requestId, since: new Date(Number(sinceMs)), attempts, host: host && readHostRef(host) };
}
