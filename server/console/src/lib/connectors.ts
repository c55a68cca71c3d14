// Reads the definitions and the status of connectors. integrations/connectors/api/src defines both documents.
import { type CallOptions, Code } from "@connectrpc/connect";

import { api, problemOf } from "./api";
import { count, NOTHING } from "./format";

export const CONNECT_SYSTEM = "callboard.connect";
/** The age at which a status no longer describes running processes. */
const STALE_AFTER_MS = 20_000;

export interface Status {
  state: string;
  cause: string | null;
  lag: number | null;
  pending: number;
  rate: number;
  counts: Record<"accepted" | "filtered" | "duplicates" | "dead_letters" | "missed", number>;
  last_error: { at_ms: number; message: string } | null;
  partitions: Record<string, { instance: string; state: string; offset: number | null; lag: number | null; pending: number; stalled_seconds: number }>;
}

interface Definition {
  kind: "source" | "sink" | "bridge";
  broker: string;
  system: string;
  definition: unknown;
  paused: boolean;
  log: string | null;
  logs?: Record<string, string>;
  seek_error: string | null;
}

interface Reports {
  updated_at_ms: number;
  instances: Record<string, { connectors: Record<string, Status> }>;
  connectors: Record<string, Status>;
}

export interface Connector extends Definition {
  name: string;
  state: string;
  /** Undefined unless a running process reports on the connector. */
  status?: Status;
  /** The share of each running process. */
  instances: { name: string; status?: Status }[];
}

export interface Connectors {
  all: Connector[];
  /** The number of running processes. */
  processes: number;
  reportedAtMs?: number;
}

/** Returns the state of a named actor, or undefined if no connector process has ever run. */
async function stateOf<T>(type: string, options: CallOptions): Promise<T | undefined> {
  try {
    const { state } = await api.gateway.getState({ actor: { system: CONNECT_SYSTEM, type, key: type } }, options);
    return state?.data.length ? JSON.parse(new TextDecoder().decode(state.data)) : undefined;
  } catch (thrown) {
    if (problemOf(thrown).code !== Code.NotFound) throw thrown;
  }
}

/** Looks up a user's name, which may be "constructor". */
const entry = <T>(all: Record<string, T>, name: string): T | undefined => (Object.hasOwn(all, name) ? all[name] : undefined);

export async function readConnectors(options: CallOptions): Promise<Connectors> {
  // Prefer the server's clock, because the browser's may be wrong by minutes.
  let now = Date.now();
  const onHeader = (headers: Headers): void => void (now = Date.parse(headers.get("date") ?? "") || now);
  const [registry, reports] = await Promise.all([
    stateOf<{ connectors: Record<string, Definition> }>("Registry", options),
    stateOf<Reports>("Status", { ...options, onHeader }),
  ]);
  const running = reports && now - reports.updated_at_ms <= STALE_AFTER_MS ? Object.entries(reports.instances) : [];
  const all = Object.entries(registry?.connectors ?? {}).map(([name, definition]) => {
    const status = reports && running.length ? entry(reports.connectors, name) : undefined;
    const state = status?.state ?? (definition.paused ? "paused" : running.length ? "starting" : "stopped");
    const instances = running.map(([instance, { connectors }]) => ({ name: instance, status: entry(connectors, name) }));
    return { ...definition, name, state, status, instances };
  });
  return { all, processes: running.length, reportedAtMs: reports?.updated_at_ms };
}

/** Like `readConnectors`, but hides a denial: most viewers have no role in the reserved system. */
export const readVisibleConnectors = (options: CallOptions): Promise<Connectors & { denied?: true }> =>
  readConnectors(options).catch((thrown) => {
    if (problemOf(thrown).code !== Code.PermissionDenied) throw thrown;
    return { all: [], processes: 0, denied: true };
  });

export async function changeConnector(action: "pause" | "resume" | "seek", request: object, options: CallOptions): Promise<void> {
  const actor = { system: CONNECT_SYSTEM, type: "Registry", key: "Registry" };
  await api.gateway.invoke({ actor, action, argument: { case: "jsonText", value: JSON.stringify(request) } }, options);
}

/** Formats a number that may be unknown. */
export const figure = (amount?: number | null): string => (amount == null ? NOTHING : count(amount));

/** A sink cannot count its pending events, which are in the outboxes of the emitting actors. */
export const pendingOf = (kind: Connector["kind"], status?: Status): string => figure(kind === "sink" ? null : status?.pending);
