/** The pages and rows that queries return, their types and their decoding. */
import type { DescMessage } from "@bufbuild/protobuf";
import { fromJson } from "@bufbuild/protobuf";

import type { ActorDef, StateOf } from "../definition.js";
import { stateUnreadable } from "../errors.js";
import { protoJson } from "../json/proto-json.js";
import { stateFormat, storedPayload } from "../state.js";

/** One page of a query's result. */
export interface Page<R> {
  readonly rows: R[];
  /** The `cursor` of the next page, or null on the last page. */
  readonly nextCursor: string | null;
  /** True if the scan budget ended the page early, or a projection may differ from its sources. */
  readonly partial: boolean;
}

/** One page of an ad-hoc query's result. */
export interface SqlPage<R> extends Page<R> {
  readonly columns: readonly string[];
  /** The index that the query used, if any. */
  readonly index: string | null;
}

/** A row of `SELECT *`. If the query was run with the type's definition, the state is migrated and decoded. */
export interface Row<State> {
  readonly key: string;
  /** Null if the actor has no stored state. */
  readonly state: State | null;
  readonly tags: Readonly<Record<string, string>>;
  /** The version of the stored state, if it has one. */
  readonly stateVersion?: number;
}

/** The queried type: its definition or its name. */
export type Queried = Pick<ActorDef, "type" | "state" | "settings"> | string;

/** The names of the queries that `defineActor` declared, or any name for other definitions. */
export type QueryName<Def> = Def extends { readonly queries: infer Queries } ? keyof Queries & string : string;

/** The text without its leading white space and comments. */
type Trimmed<Text> = Text extends `${" " | "\n" | "\r" | "\t"}${infer Rest}`
  ? Trimmed<Rest>
  : Text extends `--${string}\n${infer Rest}`
    ? Trimmed<Rest>
    : Text extends `/*${string}*/${infer Rest}`
      ? Trimmed<Rest>
      : Text;

/** The text from the first column on. A query without SELECT returns the same rows as `SELECT *`. */
type Selected<Text> = Text extends `select${infer Rest}`
  ? Trimmed<Rest>
  : Text extends `${"from" | "where" | "group" | "order" | "limit"}${string}`
    ? "*"
    : "";

/** The row type of a query's text. */
export type RowFor<Def, Text> =
  Selected<Trimmed<Lowercase<Text & string>>> extends `*${string}` ? Row<StateOf<Def>> : Record<string, unknown>;

type TextOf<Query> = Query extends { readonly sql: infer Text } ? Text : Query;

/** The row type of a declared query. */
export type RowOf<Def, Name> = Def extends { readonly queries: infer Queries }
  ? RowFor<Def, TextOf<Queries[Name & keyof Queries]>>
  : Record<string, unknown>;

const COMMENTS = /--[^\r\n]*|\/\*.*?\*\//gs;
const SELECTS_STATES = /^\s*(?:select\s*\*|(?:from|where|group|order|limit)\b)/i;

/** Returns the default decoder for the rows of a query. */
export function rowReader(def: Queried, sql: string): (row: unknown) => unknown {
  if (typeof def === "string" || !SELECTS_STATES.test(sql.replace(COMMENTS, " "))) {
    return (row) => row;
  }
  const format = stateFormat(def, Infinity);
  return (json) => {
    const row = json as Row<unknown>;
    if (row.state === null) {
      return row;
    }
    try {
      const value = def.state === undefined ? row.state : storedMessage(def.state, def.settings, row);
      const stored = storedPayload(value, row.stateVersion ?? 0, def.state);
      return { ...row, state: stored && format.read(stored).value };
    } catch (error) {
      throw stateUnreadable(`${def.type}/${row.key}`, error);
    }
  };
}

function storedMessage(schema: DescMessage, settings: ActorDef["settings"], { state, stateVersion = 0 }: Row<unknown>): unknown {
  const isOld = stateVersion < (settings?.stateVersion ?? 0);
  if (isOld && settings?.migrateBytes !== undefined) {
    throw new Error(`it has version ${stateVersion}, and a row lacks the bytes that migrateBytes needs; select columns, or use getState`);
  }
  try {
    return fromJson(schema, protoJson(state), { ignoreUnknownFields: !isOld });
  } catch (error) {
    // An old state may be JSON from before the type used protobuf. It goes to `migrate`.
    if (isOld) {
      return state;
    }
    throw error;
  }
}
