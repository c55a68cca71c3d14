// What an operator should look at, the worst first, each with the page that says more.
import { type GetClusterStatusResponse, NodeState } from "../gen/callboard/control/v1/control_pb";
import type { EndedTurn, GetActivityResponse } from "../gen/callboard/control/v1/insight_pb";
import { backlogOf } from "./activity.svelte";
import { counted, gist, silence } from "./format";
import { link } from "./route.svelte";

export interface Alert {
  level: "bad" | "warn";
  title: string;
  detail: string;
  href: string;
}

export interface Signs {
  cluster?: GetClusterStatusResponse;
  activity?: GetActivityResponse;
  failures?: EndedTurn[];
  hasDeadLetters: boolean;
}

/** How long a failure stays an alert. */
const RECENT_MS = 15 * 60_000;
const ALERTS_MAX = 50;

export function alertsOf({ cluster, activity, failures = [], hasDeadLetters }: Signs): Alert[] {
  const alerts = new Map<string, Alert>();
  const add = (level: Alert["level"], title: string, detail: string, href: string): void => {
    if (!alerts.has(title)) alerts.set(title, { level, title, detail, href });
  };
  if (cluster && !cluster.leaderId) add("bad", "The cluster has no leader", "Most voters must reach each other.", link("cluster"));
  if (cluster && !cluster.leaseHeld) add("bad", `Node ${cluster.nodeId} has no lease`, "It runs no actors.", link("cluster"));
  for (const { nodeId, state, address } of cluster?.nodes ?? []) {
    if (state === NodeState.DOWN) add("bad", `Node ${nodeId} is down`, address, link("cluster"));
    if (state === NodeState.DRAINING) add("warn", `Node ${nodeId} is draining`, address, link("cluster"));
  }
  if (activity?.silentNodes.length) add("warn", "Figures are incomplete", silence(activity.silentNodes), link("cluster"));
  const recent = failures.filter((turn) => Number(activity?.atMs ?? Date.now()) - Number(turn.arrivedAtMicros) / 1e3 < RECENT_MS);
  for (const { actor, action, error } of recent) {
    const type = actor?.type ?? "";
    // An error that an action declares is its answer, and may be all in a day's work.
    const declared = error?.fromActor && !error.crashed;
    const title = `${type}.${action} ${declared ? `answers ${error.reason}` : "fails"}`;
    add(declared ? "warn" : "bad", title, gist(error), link("type", { type, action }));
  }
  for (const it of activity?.types ?? []) {
    const { type } = it;
    const waiting = `${counted(backlogOf(it), "call")} waiting`;
    if (!it.sessions) add(backlogOf(it) ? "bad" : "warn", `${type} has no host`, waiting, link("hosts"));
    if (it.stuck) add("bad", `${type} is stuck`, `${counted(it.stuck, "actor")}, ${waiting}`, link("actors", { type, only: "stuck" }));
    if (it.storedCalls) add("warn", `${type} has more calls than room`, waiting, link("actors", { type, order: "mailbox" }));
  }
  if (hasDeadLetters) add("warn", "There are dead letters", "Calls or messages were given up.", link("dead-letters"));
  // By name within a level, so that they keep their places.
  return [...alerts.values()].sort((a, b) => a.level.localeCompare(b.level) || a.title.localeCompare(b.title)).slice(0, ALERTS_MAX);
}
