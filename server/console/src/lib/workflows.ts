// Reads a run's state and journal, and groups the journal's entries by operation. server/workflow defines the formats.
import { base64Decode } from "@bufbuild/protobuf/wire";
import type { CallOptions } from "@connectrpc/connect";

import type { ActorType } from "../gen/callboard/control/v1/control_pb";
import type { Payload } from "../gen/callboard/type/v1/type_pb";
import { api } from "./api";
import { elements, fields } from "./json";
import { replyText } from "./queries";

export type Address = { system: string; type: string; key: string };

export interface Failure {
  reason: string;
  message: string;
  stackTrace?: string;
}

interface Operation {
  name?: string;
  kind?: string;
  target?: string;
  since?: number;
  attempts?: number;
}

interface Entry extends Operation {
  event: string;
  at: number;
  child?: string;
  error?: Failure;
  abandoned?: boolean;
  by?: string;
  /** The stored value as JSON text, so that its numbers keep all their digits. */
  value?: string;
}

export interface Run {
  status: string;
  startedAt: number;
  finishedAt?: number;
  waiting?: (Operation & { state: string; dueAt?: number; lastError?: string; peer?: Address; checkpoint?: string; checkpointAt?: number })[];
  warnings?: Failure[];
  unread?: Record<string, number>;
  /** JSON text. */
  customStatus?: string;
  blocked?: Failure & { exception?: Failure; retryAt?: number };
  error?: Failure;
  result?: string;
  parents?: { actor: Address }[];
  token: string;
  /** The number of stored entries. `journal` has those that are loaded, up to the log position `after`. */
  entries: number;
  journal: Entry[];
  after: number;
}

/** A row of the timeline: an operation, or an event of the whole run. */
export interface Span extends Operation {
  id: string;
  since: number;
  until?: number;
  state: string;
  child?: string;
  entries: Entry[];
}

/** The statuses, with the classes of their badges. */
export const STATUSES: Record<string, string> = { running: "busy", blocked: "bad", compensating: "warn", completed: "good", failed: "bad", cancelled: "", terminated: "" };

export const isWorkflow = ({ definition }: ActorType): boolean => !!definition?.actions.some(({ name }) => name === "$execute");

export function payloadOf(stored: string): Payload {
  const json = fields(stored).get("json");
  const { contentType = json && "application/json", typeUrl, base64 = "" } = JSON.parse(stored);
  return { contentType, typeUrl, data: json ? new TextEncoder().encode(json) : base64Decode(base64) } as Payload;
}

/** Reads the state, and the next page of the journal. Returns undefined if the run does not exist. */
export async function readRun(actor: Address, options: CallOptions, earlier?: Run): Promise<Run | undefined> {
  const text = new TextDecoder().decode((await api.gateway.getState({ actor }, options)).state?.data);
  const run: Run | null = JSON.parse(text || "null");
  if (!run?.token) return undefined;
  // A restart changes the token, and replaces the journal.
  const kept = earlier?.token === run.token ? earlier : undefined;
  run.journal = [...(kept?.journal ?? [])];
  run.after = kept?.after ?? 0;
  const stored = fields(text);
  const waits = elements(stored.get("waiting"));
  run.result = stored.get("result");
  run.customStatus = stored.get("customStatus");
  run.waiting?.forEach((wait, at) => (wait.checkpoint = fields(waits[at] ?? "{}").get("checkpoint")));
  const limit = Math.min(1_000, run.entries - run.journal.length);
  if (limit > 0) {
    const argument = { case: "jsonText", value: JSON.stringify({ after: run.after, limit }) } as const;
    const reply = fields(replyText(await api.gateway.invoke({ actor, action: "$log", argument }, options)));
    for (const logged of elements(reply.get("entries")).map(fields)) {
      const entry = logged.get("value") ?? "{}";
      run.journal.push({ ...JSON.parse(entry), value: fields(entry).get("value") });
      run.after = Number(logged.get("position"));
    }
  }
  return run;
}

export function outcomeOf({ event, abandoned, error, kind, value }: Entry): string {
  if (event !== "ended") return event.replace(/[A-Z]/, " $&").toLowerCase();
  if (abandoned) return "stopped";
  if (error) return "failed";
  return kind === "signal" && !value ? "timed out" : "completed";
}

export function spansOf({ journal, waiting = [] }: Run): Span[] {
  const spans = new Map<string, Span>();
  const update = (id: string, latest: Operation & Pick<Span, "state" | "until">, ...added: Entry[]): void => {
    const earlier = spans.get(id);
    spans.set(id, { ...earlier, ...latest, id, since: latest.since ?? latest.until ?? 0, entries: [...(earlier?.entries ?? []), ...added] });
  };
  // After a retry of the run, an operation begins again under the same name.
  const idOf = ({ since, name }: Operation): string => `${since} ${name}`;
  journal.forEach((entry, at) => update(entry.kind ? idOf(entry) : String(at), { ...entry, state: outcomeOf(entry), until: entry.at }, entry));
  for (const wait of waiting) update(idOf(wait), { ...wait, until: undefined });
  return [...spans.values()].sort((a, b) => a.since - b.since);
}
