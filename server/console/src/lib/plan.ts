// Describes the plan that the node chose for a query.
import { count, counted } from "./format";

/** The content of the reply metadata `callboard-plan`. */
export interface Plan {
  method: "actors" | "entries" | "count";
  /** A read without an index goes through the actors' keys. */
  reads: { index: string | null; fields: string; ranges: number }[];
  sorts: boolean;
  scanned: number;
  lookups: string[];
  /** The columns that hold actors' keys, with the type of those actors. */
  keyColumns: Record<string, string>;
  groupColumns: string[];
  aggregateColumns: string[];
  /** The columns that hold time buckets, with their unit. */
  timeColumns: Record<string, string>;
}

/** Returns a column's entry in a map of the plan. A column may be named like an inherited property, such as "constructor". */
export const entryOf = (map: Record<string, string> = {}, column: string): string | undefined =>
  Object.hasOwn(map, column) ? map[column] : undefined;

const METHODS = {
  actors: "Reads the actors that it finds in",
  entries: "Reads no actors, only",
  count: "Reads no actors. The database counts the entries of",
};

/** Returns the steps of a plan as sentences. */
export function stepsOf({ method, reads, sorts, scanned, lookups }: Plan): string[] {
  const read = ({ index, fields, ranges }: Plan["reads"][number]): string =>
    index === null ? "Reads actors by key, without an index." : `${METHODS[method]} ${counted(ranges, "range")} of the index ${index} (${fields}).`;
  return [
    ...reads.map(read),
    reads.length > 1 && "Merges the matches.",
    sorts && "Sorts the matches, because no index has the requested order.",
    lookups.length > 0 && `Looks up ${[...new Set(lookups)].join(" and ")} actors by key.`,
    `Scan budget used by this page: ${count(scanned)}.`,
  ].filter((step) => step !== false);
}
