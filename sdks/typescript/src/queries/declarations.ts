/** The settings that declare indexes, queries, projections and logs. The node parses and validates them. */
import type { ToolSettings } from "../definition.js";
import type { Duration } from "../duration.js";

/** A durable type whose committed changes a projection receives. */
export interface SourceSettings<Names extends string = string> {
  /** The name of the source type. */
  readonly type: string;
  /** The projection's action that receives each `Change`. The node makes it internal. */
  readonly action: Names;
  /** The field of the source's state with the receiving actor's key, or a list such as `labels[]`. Default: the source's key. */
  readonly key?: string;
  /** The top-level fields that a change includes. Default: all. Changes to other fields are not sent. */
  readonly fields?: readonly string[];
  /** If set, the projection receives every future turn of the actions with these wire names, and nothing else. */
  readonly sourceActions?: readonly string[];
  /** If true, the action receives the new state instead of a `Change`, and no deletions. */
  readonly stateOnly?: boolean;
}

/** The retention and visibility of each actor's log. */
export interface LogSettings {
  /** The number of entries that each actor keeps. Default: no limit. */
  readonly maxEntries?: number;
  /** How long entries are kept. Default: no limit. */
  readonly maxAge?: Duration;
  /** If true, only actors and principals with the viewer role may read the log. */
  readonly internal?: boolean;
}

/** A declared query with options. */
export interface QuerySettings {
  readonly sql: string;
  /** Makes the query a tool of the MCP endpoint. */
  readonly tool?: ToolSettings;
}

/** Returns the long form of a declared query. @internal */
export function querySettingsOf(query: string | QuerySettings): QuerySettings {
  return typeof query === "string" ? { sql: query } : query;
}

/** The declarations of a durable type. `Names` is the union of its action names. */
export interface Declarations<Names extends string = string> {
  /** The fields of each index, by name: `{ byStatus: "status, endsAt timestamp" }`. */
  readonly indexes?: Readonly<Record<string, string>>;
  /** The text of each declared query, by name: `{ open: "SELECT * WHERE status = 'open'" }`. A tool needs `{ sql, tool }`. */
  readonly queries?: Readonly<Record<string, string | QuerySettings>>;
  /** The types whose changes this type receives, which make it a projection. */
  readonly sources?: readonly SourceSettings<Names>[];
  /** The settings of each actor's log. By default, entries are kept until the actor is deleted. */
  readonly log?: LogSettings;
}

/** A committed change of a source actor. The states are as stored, before any `migrate` or codec. */
export interface Change<State> {
  readonly source: { readonly type: string; readonly key: string };
  /** The source's revision after the change. */
  readonly revision: number;
  /** The source's action, or "$project" for an actor that existed before the projection. */
  readonly action: string;
  /** Null if the source is new to this projection actor. */
  readonly before: State | null;
  /** Null if the source was deleted, or now belongs to another projection actor. */
  readonly after: State | null;
}
