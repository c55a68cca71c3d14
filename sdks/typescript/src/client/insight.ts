/**
 * What is going on in a cluster: failures, counters and hosts. The node that is asked asks all others.
 */
import { HostsService } from "../gen/callboard/control/v1/control_pb.js";
import type * as wire from "../gen/callboard/control/v1/insight_pb.js";
import { InsightService } from "../gen/callboard/control/v1/insight_pb.js";
import type { Control, ToolOptions } from "./control.js";
import type { EndedTurn, HostRef } from "./turns.js";
import { millisOf, readHostRef, readTurn } from "./turns.js";

/** An answer of all nodes. */
export interface FromCluster {
  /** Nodes that did not answer; their share is missing. */
  readonly silentNodes: readonly number[];
}

/** Which failures are listed. */
export interface FailuresOptions extends ToolOptions {
  /** Only of the actor with this key. */
  readonly key?: string;
  /** How many at most. Default 20, and 200 is the limit. */
  readonly limit?: number;
}

/** The newest turns that failed. */
export interface Failures extends FromCluster {
  /** The newest first, without values. */
  readonly turns: readonly EndedTurn[];
}

/** Counters, which only rise while a node runs: subtract two answers for rates. */
export interface Activity extends FromCluster {
  /** When they were read. */
  readonly at: Date;
  readonly types: readonly TypeActivity[];
  /** The upper bounds of the buckets of every `Timing`. A last bucket has the rest. */
  readonly boundsMs: readonly number[];
}

/** What the actors of a type do. */
export interface TypeActivity {
  readonly type: string;
  /** Actors in memory. */
  readonly active: number;
  /** Those that hold calls. */
  readonly busy: number;
  /** Those that hold calls and have ended none for five seconds. */
  readonly stuck: number;
  /** Calls that wait in mailboxes or run. */
  readonly mailboxCalls: number;
  /** Accepted calls that wait in the store for room in memory. */
  readonly storedCalls: number;
  /** Host sessions that offer the type. */
  readonly sessions: number;
  /** Those that have had a turn. */
  readonly actions: readonly ActionActivity[];
}

/** The turns of an action. */
export interface ActionActivity {
  /** "(other)" for all that a node has no room to count apart. */
  readonly action: string;
  /** From a call's arrival at its actor until its turn began. */
  readonly wait: Timing;
  /** From then until the host's answer was back. Its count is the number of turns. */
  readonly host: Timing;
  /** From then until the turn was durable. */
  readonly commit: Timing;
  /** Turns that failed, by the reason of their error. */
  readonly failures: Readonly<Record<string, number>>;
}

/** A histogram of times. */
export interface Timing {
  readonly count: number;
  readonly totalMs: number;
  /** How many fell into each bucket, not cumulative; empty if there are none. */
  readonly buckets: readonly number[];
}

/** The host sessions of a cluster. */
export interface Hosts extends FromCluster {
  /** By node. A host in cluster mode has one at each, with the same `instanceId`. */
  readonly sessions: readonly HostInfo[];
}

/** A host's session at a node. */
export interface HostInfo {
  readonly host: HostRef;
  readonly nodeId: number;
  /** What it runs on. */
  readonly runtime: string;
  /** The types that it offers, as "system/type". */
  readonly types: readonly string[];
  /** Turns that it runs now. */
  readonly inFlight: number;
  /** Turns that it takes at a time. */
  readonly credits: number;
  /** True once it asked to leave. */
  readonly draining: boolean;
  readonly connectedAt: Date;
}

/** @internal */
export async function failuresOf(control: Control, type: string, options: FailuresOptions): Promise<Failures> {
  const request = { system: control.system, type, key: options.key ?? "", limit: options.limit ?? 0 };
  const { failures, silentNodes } = await control.call(InsightService.method.listFailures, request, options);
  return { turns: failures.map(readTurn), silentNodes: silentNodes.map(Number) };
}

/** @internal */
export async function activityOf(control: Control, type: string, options?: ToolOptions): Promise<Activity> {
  const answer = await control.call(InsightService.method.getActivity, { system: control.system, type }, options);
  return {
    at: new Date(Number(answer.atMs)),
    types: answer.types.map(readType),
    boundsMs: answer.boundsMicros.map(millisOf),
    silentNodes: answer.silentNodes.map(Number),
  };
}

/** @internal */
export async function hostsOf(control: Control, options?: ToolOptions): Promise<Hosts> {
  const { hosts, silentNodes } = await control.call(HostsService.method.listHosts, { allNodes: true }, options);
  const sessions = hosts.map((from) => ({
    host: readHostRef(from),
    nodeId: Number(from.nodeId),
    runtime: from.runtime,
    types: from.types,
    inFlight: from.inFlight,
    credits: from.credits,
    draining: from.draining,
    connectedAt: new Date(Number(from.connectedAtMs)),
  }));
  return { sessions, silentNodes: silentNodes.map(Number) };
}

function readType(from: wire.TypeActivity): TypeActivity {
  return {
    type: from.type,
    active: Number(from.active),
    busy: Number(from.busy),
    stuck: Number(from.stuck),
    mailboxCalls: Number(from.mailboxCalls),
    storedCalls: Number(from.storedCalls),
    sessions: from.sessions,
    actions: from.actions.map(({ action, wait, host, commit, failures }) => ({
      action,
      wait: readTiming(wait),
      host: readTiming(host),
      commit: readTiming(commit),
      failures: Object.fromEntries(Object.entries(failures).map(([reason, count]) => [reason, Number(count)])),
    })),
  };
}

function readTiming(from: wire.Timing | undefined): Timing {
  return { count: Number(from?.count ?? 0n), totalMs: millisOf(from?.sumMicros ?? 0n), buckets: from?.buckets.map(Number) ?? [] };
}
