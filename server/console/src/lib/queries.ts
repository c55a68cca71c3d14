// Reads the replies of queries. Rows stay JSON text, so that numbers keep all their digits.
import type { BuildProgress } from "../gen/callboard/control/v1/queries_pb";
import type { InvokeResponse } from "../gen/callboard/gateway/v1/gateway_pb";
import type { Problem } from "./api";
import { count, counted } from "./format";
import { elements, fields } from "./json";

export interface ResultPage {
  rows: string[];
  columns: string[];
  /** The argument field that selects the next page, as JSON. It is empty on the last page. */
  next: string;
  partial: boolean;
  /** The reason why the result may be wrong, although the node has read all its rows. */
  incomplete?: string;
}

/** The fields of a page, or of a protobuf reply, that are not rows. */
const PAGING = ["nextCursor", "nextPageToken", "partial"];

/** The parameters that the node binds itself. */
const BOUND = ["principal", "subject", "claim", "now"];

export const replyText = ({ reply }: InvokeResponse): string => (reply.case === "jsonText" ? reply.value : "{}");

/** Returns the rows of a query in a proto: the elements of the reply's list, or else the reply itself. */
function messageRows(reply: Map<string, string>, text: string): string[] {
  const [first, ...others] = [...reply].filter(([name]) => !PAGING.includes(name));
  if (!first) return [];
  if (others.length || first[1][0] !== "[") return [text];
  return elements(first[1]).map((row) => (row[0] === "{" ? row : `{"${first[0]}":${row}}`));
}

/** Reads a whole page, or applies a live query's changes to the earlier page. */
export function pageOf(response: InvokeResponse, earlier?: ResultPage): ResultPage {
  const text = replyText(response);
  const reply = fields(text);
  const read = <T>(name: string): T | undefined => JSON.parse(reply.get(name) ?? "null") ?? undefined;
  const isPage = reply.has("nextCursor") && (reply.has("rows") || reply.has("changes"));
  const rows = !isPage ? messageRows(reply, text) : reply.has("rows") ? elements(reply.get("rows")) : [...(earlier?.rows ?? [])];
  for (const change of isPage ? elements(reply.get("changes")).map(fields) : []) {
    rows.splice(Number(change.get("index")), Number(change.get("remove")), ...elements(change.get("insert")));
  }
  const [cursor, pageToken] = [read<string>("nextCursor"), read<string>("nextPageToken")];
  return {
    rows,
    columns: (isPage && (read<string[]>("columns") ?? earlier?.columns)) || [],
    next: cursor || pageToken ? JSON.stringify({ cursor, pageToken }) : "",
    partial: !!read("partial"),
    incomplete: isPage ? read<string>("incomplete") : response.metadata["callboard-incomplete"],
  };
}

/** Explains a page's mark, or returns "" if it has none. `sorted` is true if the node sorted the matches. */
export function caveatOf({ incomplete, partial, next }: ResultPage, sorted: boolean): string {
  if (incomplete === "not a number") return "This result is incomplete: a sum or an average leaves out a value that is not a number. Turn off Live to see which actor has it.";
  if (incomplete) return `These rows may differ from the projection's sources. Its status is "${incomplete}".`;
  if (!partial) return "";
  return `This page is partial: the scan budget ran out. ${next && !sorted ? "The next page continues the scan." : "Only the actors that were read are ranked."}`;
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
