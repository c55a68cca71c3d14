// Builds the alerts for the overview page, most severe first. Each alert links to a page with details.
import { type ActorType, NodeState } from "../gen/callboard/control/v1/control_pb";
import type { ListDeadLettersResponse } from "../gen/callboard/control/v1/dead_letters_pb";
import type { EndedTurn, GetActivityResponse, ListFailuresResponse } from "../gen/callboard/control/v1/insight_pb";
import type { GetHealthResponse, HealthProblem } from "../gen/callboard/control/v1/node_pb";
import { backlogOf } from "./activity.svelte";
import type { Connectors } from "./connectors";
import { counted, gist, unresponsiveNote } from "./format";
import type { Polled } from "./live.svelte";
import { link, route } from "./route.svelte";
import { isStream } from "./streams";

export interface Alert {
  level: "bad" | "warn";
  title: string;
  detail: string;
  href: string;
}

export interface Sources {
  cluster: Polled<GetHealthResponse>;
  activity: Polled<GetActivityResponse>;
  failures: Polled<ListFailuresResponse>;
  letters: Polled<ListDeadLettersResponse>;
  connectors: Polled<Connectors>;
}

/**
 * The number of failures to request, which is the most that a node returns. A shorter list could fill up with errors
 * that actions return on purpose, and so omit the crashes.
 */
export const FAILURES_MAX = 200;
/** How long a failure stays an alert. */
const RECENT_MS = 15 * 60_000;
const ALERTS_MAX = 50;

/** The problems with which the leader cannot confirm the states of the nodes. Even healthy nodes then seem unresponsive. */
const UNCONFIRMED = ["NO_MAJORITY", "NO_LEASE", "LEADER_UNCONFIRMED"];

export const isUnconfirmed = ({ health }: GetHealthResponse): boolean =>
  !!health?.problems.some(({ reason }) => UNCONFIRMED.includes(reason));

/** Returns a heading for a problem of the health report. */
export function titleOf({ reason, nodeId }: HealthProblem, { status }: GetHealthResponse): string {
  if (UNCONFIRMED.includes(reason)) return "Node states are not confirmed";
  const isDown = status?.nodes.some((node) => node.nodeId === nodeId && node.state === NodeState.DOWN);
  if (reason === "NODE_UNAVAILABLE") return `Node ${nodeId} is ${isDown ? "down" : "unresponsive"}`;
  const words = reason.toLowerCase().replaceAll("_", " ");
  return nodeId ? `Node ${nodeId}: ${words}` : `Cluster: ${words}`;
}

function recentFailures({ activity, failures }: Sources): EndedTurn[] {
  const now = Number(activity.data?.atMs ?? Date.now());
  const endedAt = (turn: EndedTurn): number => Number(turn.arrivedAtMicros + turn.waitMicros + turn.hostMicros) / 1e3;
  return failures.data?.failures.filter((turn) => now - endedAt(turn) < RECENT_MS) ?? [];
}

/** Describes the checks that were incomplete. If there are any, an empty alert list does not mean that all is well. */
export function gapsOf(sources: Sources): string[] {
  const { cluster, activity, failures, letters, connectors } = sources;
  const named = Object.entries({ Nodes: cluster, Types: activity, Failures: failures, "Dead letters": letters, Connectors: connectors });
  return [
    ...named.map(([name, { problem }]) => problem && `${name} were not checked. ${problem.reason}: ${problem.message}`),
    failures.data?.silentNodes.length && `Failures were only partly checked. ${unresponsiveNote(failures.data.silentNodes)}`,
    recentFailures(sources).length >= FAILURES_MAX && `Only the newest ${FAILURES_MAX} failures were checked.`,
    letters.data?.nextPageToken && !letters.data.letters.length && "Only the oldest dead letters were checked.",
  ].filter((gap) => typeof gap === "string" && gap) as string[];
}

export function alertsOf(sources: Sources, types: ActorType[] = []): Alert[] {
  const [cluster, activity] = [sources.cluster.data, sources.activity.data];
  const alerts = new Map<string, Alert>();
  const add = (level: Alert["level"], title: string, detail: string, href: string): void => {
    if (!alerts.has(title)) alerts.set(title, { level, title, detail, href });
  };
  for (const problem of cluster?.health?.problems ?? []) {
    // A problem with a node id affects the calls to that node's actors.
    if (cluster) add(problem.blocking || problem.nodeId ? "bad" : "warn", titleOf(problem, cluster), problem.text, link("cluster"));
  }
  for (const { nodeId, state, address } of cluster?.status?.nodes ?? []) {
    if (state === NodeState.DRAINING) add("warn", `Node ${nodeId} is draining`, address, link("cluster"));
  }
  if (activity?.silentNodes.length) add("warn", "Metrics are incomplete", unresponsiveNote(activity.silentNodes), link("cluster"));
  for (const { actor, action, error } of recentFailures(sources)) {
    // Raise no alert for an error that the action returns on purpose, such as a bid that is too low.
    if (error?.fromActor && !error.crashed) continue;
    const type = actor?.type ?? "";
    // An invalid argument is only a warning, because any caller can send one. It is not ignored, because the cause may
    // be an incompatible deployment.
    const refused = !error?.fromActor && error?.reason === "INVALID_ARGUMENT_PAYLOAD";
    const title = action === "$execute" ? `Runs of ${type} fail or are blocked` : `${type}.${action} ${refused ? "refused an argument" : "fails"}`;
    add(refused ? "warn" : "bad", title, gist(error), link("type", { type, action }));
  }
  const connectors = sources.connectors.data?.all.filter(({ system }) => system === route.system) ?? [];
  for (const it of activity?.types ?? []) {
    const { type } = it;
    // A sink has no host while it is paused or failing. Its connector's alert has the cause.
    if (!it.sessions && connectors.some(({ name }) => type === `sink.${name}`)) continue;
    const waiting = `${counted(backlogOf(it), "call")} waiting`;
    const where = activity?.silentNodes.length ? " on the nodes that answered" : "";
    // The node runs the actions of a stream type itself.
    const lacksHost = !it.sessions && !types.some(({ definition }) => definition?.name === type && isStream(definition));
    if (lacksHost) add(backlogOf(it) ? "bad" : "warn", `${type} has no host${where}`, waiting, link("hosts"));
    if (it.stuck) add("bad", `${type} is stuck`, `${counted(it.stuck, "actor")}, ${waiting}`, link("actors", { type, only: "stuck" }));
    if (it.storedCalls) add("warn", `${type} has more calls than fit in memory`, waiting, link("actors", { type, order: "mailbox" }));
  }
  for (const { name, state, status } of connectors) {
    const href = link("connector", { key: name });
    if (state === "stopped") add("bad", "No connector process is running", "Start callboard-connect.", link("connectors"));
    if (state === "failing") add("bad", `Connector ${name} is failing`, status?.cause ?? "", href);
    if (state === "waiting") add("warn", `Connector ${name} is waiting`, status?.cause ?? "", href);
  }
  if (sources.letters.data?.letters.length) add("bad", "There are dead letters", "Some calls or messages failed permanently.", link("dead-letters"));
  // Sort by title within a level, so that the order is stable.
  const sorted = [...alerts.values()].sort((a, b) => a.level.localeCompare(b.level) || a.title.localeCompare(b.title));
  const hidden = sorted.splice(ALERTS_MAX).length;
  if (hidden) sorted.push({ level: "warn", title: `${counted(hidden, "more alert")} not shown`, detail: "", href: link("types") });
  return sorted;
}
