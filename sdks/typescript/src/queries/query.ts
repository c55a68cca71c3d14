/** Builds the calls that run queries, and reads their replies. */
import { types } from "node:util";

import { typeName } from "../address.js";
import type { ValueCodec } from "../codec.js";
import type { ActionDef } from "../definition.js";
import { jsonAction } from "../definition.js";
import type { CallOptions, Invoker } from "../invoker.js";
import { ActorRef } from "../invoker.js";
import { codecs } from "../json/codecs.js";
import { querySettingsOf } from "./declarations.js";
import type { Page, Queried } from "./rows.js";
import { rowReader } from "./rows.js";

/** Options of all queries and log reads. For a live result, `timeout` applies only to the first page. */
export type ReadOptions = Pick<CallOptions, "timeout" | "metadata" | "signal" | "retry">;

/** Options of a declared query. */
export interface QueryOptions<R = unknown> extends ReadOptions {
  /** The `nextCursor` of the previous page. */
  readonly cursor?: string | null | undefined;
  /** The maximum number of rows in a page, at most 1,000. Default: 100, or the query's LIMIT. */
  readonly pageSize?: number;
  /** Instead of `pageSize`: the number of rows to read from one snapshot, at most 20,000. */
  readonly listSize?: number;
  /** A codec or Zod 4 schema that decodes each row from JSON, and gives it its type. */
  readonly row?: Pick<ValueCodec<R>, "decode">;
}

/** Options of an ad-hoc query. */
export interface SqlOptions<Def = Queried, R = unknown> extends QueryOptions<R> {
  /** The queried type, if the query has no FROM. With a definition, the states of `SELECT *` are decoded and typed. */
  readonly type?: Def;
  /** Allows a query that no index supports to read every actor. */
  readonly allowScan?: boolean;
  /** The number of actors that the query may read. Default: 100,000. */
  readonly scanBudget?: number;
}

/** A later message of a live query, which has only the rows that changed. */
interface Changes extends Omit<Page<unknown>, "rows"> {
  readonly changes: readonly { readonly index: number; readonly remove: number; readonly insert: readonly unknown[] }[];
}

/** Describes a query whose parameters and reply are JSON. */
export function jsonQuery(name: string): ActionDef {
  return { ...jsonAction<unknown, unknown>(name, { readOnly: true }), query: true };
}

/** A JSON query that is ready to run. `P` is the type of its pages. */
export class Query<P extends Page<unknown>> {
  readonly #target: ActorRef;
  readonly #action: ActionDef;
  readonly #argument: object;
  readonly #options: ReadOptions;
  readonly #readRow: (row: unknown) => unknown;

  private constructor(invoker: Invoker, def: Queried, call: { name: string; sql: string; argument: object }, options: QueryOptions) {
    const { cursor, pageSize, listSize, row, ...rest } = options;
    this.#target = new ActorRef(invoker, { system: invoker.system, type: def === "" ? "" : typeName(def), key: "" });
    this.#action = jsonQuery(call.name);
    const sizes = { ...(pageSize !== undefined && { pageSize }), ...(listSize !== undefined && { listSize }) };
    this.#argument = { ...call.argument, ...(cursor && { cursor }), ...sizes };
    this.#options = rest;
    this.#readRow = row === undefined ? rowReader(def, call.sql) : (json) => row.decode(json);
  }

  /** Prepares a query that the type declares. */
  static declared<R>(invoker: Invoker, def: Queried, name: string, parameters: object = {}, options: QueryOptions = {}): Query<Page<R>> {
    const sql = typeof def === "string" ? "" : querySettingsOf(def.settings?.queries?.[name] ?? "").sql;
    return new Query(invoker, def, { name, sql, argument: encodeParameters(parameters) }, options);
  }

  /** Prepares a query from its text. */
  static adHoc<P extends Page<unknown>>(invoker: Invoker, sql: string, parameters: object = {}, options: SqlOptions = {}): Query<P> {
    const { type = "", allowScan, scanBudget, ...rest } = options;
    const argument = { sql, parameters: encodeParameters(parameters), allowScan, scanBudget };
    return new Query(invoker, type, { name: "$query", sql, argument }, rest);
  }

  /** Returns the first page, or the page at `cursor`. */
  async page(cursor?: string): Promise<P> {
    const argument = { ...this.#argument, ...(cursor && { cursor }) };
    return this.#readPage((await this.#target.$call(this.#action, argument, this.#options)) as P);
  }

  /** Yields the rows of all pages. Only the cursor shows the end, because a partial page can be empty. */
  async *rows(): AsyncGenerator<P["rows"][number], void, undefined> {
    for (let page = await this.page(); ; page = await this.page(page.nextCursor)) {
      yield* page.rows as P["rows"][number][];
      if (!page.nextCursor) {
        return;
      }
    }
  }

  /** Yields the whole page after each change. */
  async *watch(): AsyncGenerator<P, void, undefined> {
    let current = { rows: [] as unknown[] } as P;
    for await (const message of this.#target.$stream(this.#action, this.#argument, this.#options) as AsyncIterable<Page<unknown> | Changes>) {
      if ("changes" in message) {
        const { changes, ...rest } = message;
        changes.forEach(({ index, remove, insert }) => current.rows.splice(index, remove, ...insert.map(this.#readRow)));
        current = { ...current, ...rest };
      } else {
        current = this.#readPage(message as P);
      }
      // The reader may keep or sort its rows, but later changes refer to the original order.
      yield { ...current, rows: [...current.rows] };
    }
  }

  #readPage(reply: P): P {
    if (!Array.isArray(reply?.rows) || "nextPageToken" in reply) {
      throw new TypeError(`The reply of "${this.#action.name}" is not a page. Run a protobuf query with its …Queries class.`);
    }
    return { ...reply, rows: reply.rows.map(this.#readRow) };
  }
}

function encodeParameters(parameters: object): object {
  return Object.fromEntries(Object.entries(parameters).map(([name, value]) => [name, encodeParameter(value)]));
}

/** Converts a value as its standard codec would. Parameters are never decoded again, so they need no declared codec. */
function encodeParameter(value: unknown): unknown {
  if (Array.isArray(value) || types.isSet(value)) {
    return [...value].map(encodeParameter);
  }
  if (typeof value === "bigint") {
    return codecs.bigint.encode(value);
  }
  if (types.isDate(value)) {
    return codecs.date.encode(value);
  }
  return types.isUint8Array(value) ? codecs.bytes.encode(value) : value;
}
