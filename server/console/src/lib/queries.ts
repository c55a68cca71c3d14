// Reads the replies of queries. Rows stay JSON text, so that numbers keep all their digits.
import type { BuildProgress } from "../gen/callboard/control/v1/queries_pb";
import type { InvokeResponse } from "../gen/callboard/gateway/v1/gateway_pb";
import type { Problem } from "./api";
import { count, counted } from "./format";
import { elements, fields } from "./json";

export interface ResultPage {
  rows: string[];
  columns: string[];
  index?: string | null;
  nextCursor?: string | null;
  partial?: boolean;
  /** The reason why a projection may differ from its sources. */
  incomplete?: string | null;
}

/** The parameters that the node binds itself. */
const BOUND = ["principal", "subject", "claim", "now"];

export const replyText = ({ reply }: InvokeResponse): string => (reply.case === "jsonText" ? reply.value : "{}");

/** Reads a whole page, or applies a live query's changes to the earlier page. */
export function pageOf(response: InvokeResponse, earlier?: ResultPage): ResultPage {
  const reply = fields(replyText(response));
  const read = <T>(name: string): T | null => JSON.parse(reply.get(name) ?? "null") as T | null;
  const rows = reply.has("rows") ? elements(reply.get("rows")) : [...(earlier?.rows ?? [])];
  for (const change of elements(reply.get("changes")).map(fields)) {
    rows.splice(Number(change.get("index")), Number(change.get("remove")), ...elements(change.get("insert")));
  }
  return {
    rows,
    columns: read<string[]>("columns") ?? earlier?.columns ?? [],
    index: reply.has("index") ? read<string>("index") : earlier?.index,
    nextCursor: read<string>("nextCursor"),
    partial: !!read("partial"),
    incomplete: read<string>("incomplete"),
  };
}

/** Returns a JSON object with an empty value for each parameter of a query, or "" if it has none. */
export function blankParameters(sql: string): string {
  const names = [...sql.matchAll(/'[^']*'|"[^"]*"|--.*|:(\w+)/g)].flatMap(([, name]) => (name && !BOUND.includes(name) ? [name] : []));
  return names.length ? JSON.stringify(Object.fromEntries(names.map((name) => [name, ""])), null, 2) : "";
}

/** Splits the query at the position of its error, if there is one. The node counts characters, not UTF-16 units. */
export function errorPlace(sql: string, problem?: Problem): { offset: number; before: string; word: string; after: string } | undefined {
  const [line = NaN, column = NaN] = ["line", "column"].map((name) => Number(problem?.metadata?.get(name)) - 1);
  const lines = sql.split("\n");
  const text = lines[line];
  if (text === undefined || !(column >= 0)) return undefined;
  const before = [...text].slice(0, column).join("");
  const [word = ""] = /^(\w+|.)/u.exec(text.slice(before.length)) ?? [];
  return { offset: [...lines.slice(0, line), before].join("\n").length, before, word, after: text.slice(before.length + word.length) };
}

export function progress({ actorsDone, actorsTotal, shardsWaiting, error }: BuildProgress): string {
  const done = actorsTotal >= actorsDone && actorsTotal ? `${count(actorsDone)} of ${counted(actorsTotal, "actor")}` : counted(actorsDone, "actor");
  return `${shardsWaiting ? `waiting for ${counted(shardsWaiting, "shard")}` : done}${error && `; retrying after an error: ${error}`}`;
}
