/**
 * Queries cluster-wide failures, statistics and host sessions. The node that receives a query collects the data from
 * all other nodes.
 */
import { HostsService } from "../gen/callboard/control/v1/control_pb.js";
import type * as wire from "../gen/callboard/control/v1/insight_pb.js";
import { InsightService } from "../gen/callboard/control/v1/insight_pb.js";
import type { Control, ToolOptions } from "./control.js";
import type { EndedTurn, HostRef } from "./turns.js";
import { millisOf, readHostRef, readTurn } from "./turns.js";

/** A result that combines data from all nodes. */
export interface FromCluster {
  /** The ids of nodes that did not respond. Their data is missing from the result. */
  readonly silentNodes: readonly number[];
}

/** Options of `client.failures`. */
export interface FailuresOptions extends ToolOptions {
  /** The key of the actor whose failures to list. Default: all actors. */
  readonly key?: string;
  /** The maximum number of failures to return, up to 200. Default: 20. */
  readonly limit?: number;
}

/** The most recent failed turns. */
export interface Failures extends FromCluster {
  /** The turns, newest first, without arguments, replies or states. */
  readonly turns: readonly EndedTurn[];
}

/** Cluster statistics. Turn counters only increase while a node runs, so subtract two results to get rates. */
export interface Activity extends FromCluster {
  /** When the statistics were read. */
  readonly at: Date;
  readonly types: readonly TypeActivity[];
  /** The upper bounds of the buckets of every `Timing`. One more bucket holds all larger values. */
  readonly boundsMs: readonly number[];
}

/** The statistics of one actor type. */
export interface TypeActivity {
  readonly type: string;
  /** The number of actors in memory. */
  readonly active: number;
  /** The number of actors with waiting or running calls. */
  readonly busy: number;
  /** The number of busy actors that have not completed a call for five seconds. */
  readonly stuck: number;
  /** The number of calls that are running or waiting in mailboxes. */
  readonly mailboxCalls: number;
  /** The number of accepted calls that wait in the state store until memory is available. */
  readonly storedCalls: number;
  /** The number of host sessions that serve the type. */
  readonly sessions: number;
  /** The statistics of each action that has run at least once. */
  readonly actions: readonly ActionActivity[];
}

/** The turn statistics of one action. */
export interface ActionActivity {
  /** The action's name. A node tracks a limited number of actions separately, and combines the rest under "(other)". */
  readonly action: string;
  /** The time from a call's arrival at its actor to the start of its turn. */
  readonly wait: Timing;
  /** The time from the start of the turn to the arrival of the host's result. There is one sample per turn. */
  readonly host: Timing;
  /** The time from the host's result until the turn was durable. */
  readonly commit: Timing;
  /** The number of failed turns for each error reason. */
  readonly failures: Readonly<Record<string, number>>;
}

/** A histogram of durations. */
export interface Timing {
  readonly count: number;
  readonly totalMs: number;
  /** The count of each bucket (not cumulative); empty if there are no samples. */
  readonly buckets: readonly number[];
}

/** The host sessions of a cluster. */
export interface Hosts extends FromCluster {
  /** The sessions, ordered by node. A host in cluster mode has one session per node, all with the same `instanceId`. */
  readonly sessions: readonly HostInfo[];
}

/** A host's session at a node. */
export interface HostInfo {
  readonly host: HostRef;
  readonly nodeId: number;
  /** The host's language runtime. */
  readonly runtime: string;
  /** The types that the host serves, as "system/type". */
  readonly types: readonly string[];
  /** The number of turns that are running in this session. */
  readonly inFlight: number;
  /** The maximum number of concurrent turns in this session. */
  readonly credits: number;
  /** True if the host has asked to drain the session. */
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
