// Arranges the rows of a query's result in columns.
import { NOTHING } from "./format";
import { elements, fields, inline } from "./json";
import { entryOf, type Plan } from "./plan";
import type { ResultPage } from "./queries";

/** The JSON text of each value of a row, by column. */
export type Cells = Map<string, string>;

export interface Column {
  name: string;
  /** In rem. */
  width: number;
  numeric: boolean;
  /** The type of the actors whose keys the column holds. */
  keyOf?: string;
}

/** States that are maps can have different fields in every row. */
const COLUMNS_MAX = 30;
const CELL_LENGTH_MAX = 2_048;
const WIDTH_LETTERS_MAX = 44;
const LINKS_MAX = 20;

const isWholeActor = (cells: Cells): boolean => [...cells.keys()].slice(0, 3).join() === "key,state,tags";

/** Gives each field of a whole actor's state a column, under the name that a query would use for it. */
function spread(cells: Cells): Cells {
  const { key = "", state = "", tags = "", stateVersion: _, ...lookedUp } = Object.fromEntries(cells);
  const named = (json: string, path: (name: string) => string): [string, string][] => [...fields(json)].map(([name, value]) => [path(name), value]);
  return new Map([
    ["_key", key],
    ...(state[0] === "{" ? named(state, (name) => name.replace(/^_/, "_state._")) : [["_state", state] as const]),
    ...named(tags, (name) => `_tags.${name}`),
    ...Object.entries(lookedUp),
  ]);
}

/** Formats a value for one line. Strings, and the names of nested fields, lose their quotes. */
export function cellText(json = NOTHING): string {
  if (json[0] === '"') return JSON.parse(json);
  return inline(json.slice(0, CELL_LENGTH_MAX)).replace(/"(\w+)"(?=:)|"(?:[^"\\]|\\.)*"/g, (whole, name?: string) => name ?? whole);
}

/** Returns the keys in a cell of a key column, or undefined if the cell holds anything else or too many. */
export function keysOf(json = "null"): string[] | undefined {
  const values = json[0] === "[" ? elements(json) : [json];
  return values.length && values.length <= LINKS_MAX && values.every((it) => /^("[^"]|[-\d])/.test(it)) ? values.map(cellText) : undefined;
}

/** Returns the cells of each row, the columns to show, and the number of columns that are left out. */
export function tableOf(page?: ResultPage, plan?: Plan): { rows: Cells[]; columns: Column[]; omitted: number } {
  const selected = page?.rows.map(fields) ?? [];
  const whole = selected.length > 0 && selected.every(isWholeActor);
  const rows = whole ? selected.map(spread) : selected;
  const names = [...new Set([...(whole ? [] : (page?.columns ?? [])), ...rows.flatMap((cells) => [...cells.keys()])])];
  const columns = names.slice(0, COLUMNS_MAX).map((name): Column => {
    const values = rows.map((cells) => cells.get(name) ?? "null");
    const letters = Math.max(name.length, ...values.map((json) => cellText(json).length));
    // In the plan, "key" is the actor's key, and not a field of the state with that name.
    const planned = !whole ? name : name === "_key" ? "key" : name === "key" ? "" : name;
    return {
      name,
      width: 1.6 + 0.48 * Math.min(letters, WIDTH_LETTERS_MAX),
      numeric: values.some((json) => json !== "null") && values.every((json) => /^[-\dn]/.test(json)),
      keyOf: entryOf(plan?.keyColumns, planned),
    };
  });
  return { rows, columns, omitted: names.length - columns.length };
}
