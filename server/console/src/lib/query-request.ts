// Builds and sends the calls that run a query.
import type { CallOptions } from "@connectrpc/connect";

import { api, problemOf } from "./api";
import type { Plan } from "./plan";
import { pageOf, type ResultPage } from "./queries";

/** A query as it was when the user ran it. JSON that the user typed stays text, because parsing would round its numbers. */
export interface Query {
  system: string;
  type: string;
  /** The name of a declared query. If it is empty, `sql` runs as an ad-hoc query. */
  name: string;
  sql: string;
  parameters: string;
  allowScan: boolean;
  pageSize?: number;
  runAs?: { principal: string; groups: string[]; claims: string };
}

export interface Call {
  actor: { system: string; type: string };
  action: string;
  argument: { case: "jsonText"; value: string };
  metadata: Record<string, string>;
}

/** Joins the fields of JSON objects. */
const merged = (...objects: string[]): string => `{${objects.map((it) => it.slice(1, -1).trim()).filter(Boolean).join()}}`;

/** Returns why a text is not a JSON object, or "" if it is one. */
export function objectMistake(text: string, subject: string): string {
  try {
    JSON.parse(text);
    return text[0] === "{" ? "" : `The ${subject} must be a JSON object.`;
  } catch (error) {
    return `The ${subject} must be a JSON object. ${(error as Error).message}`;
  }
}

/** `position` has the argument field that selects a page, if it is not the first one. */
export function callOf({ system, type, name, sql, parameters, allowScan, pageSize, runAs }: Query, position: object): Call {
  const paging = JSON.stringify({ pageSize, ...position });
  const value = name ? merged(paging, parameters) : merged(paging, JSON.stringify({ sql, allowScan }), `{"parameters":${parameters}}`);
  const metadata: Call["metadata"] = {};
  if (runAs) metadata["callboard-run-as"] = merged(JSON.stringify({ ...runAs, claims: undefined }), `{"claims":${runAs.claims}}`);
  return { actor: { system, type }, action: name || "$query", argument: { case: "jsonText", value }, metadata };
}

/** Runs a query once. The result has no plan if the caller may run the query, but is not a viewer. */
export async function explained(call: Call, options: CallOptions): Promise<{ page: ResultPage; plan?: Plan }> {
  const response = await api.gateway.invoke({ ...call, metadata: { ...call.metadata, "callboard-explain": "true" } }, options).catch((thrown) => {
    if (!problemOf(thrown).refused) throw thrown;
    return api.gateway.invoke(call, options);
  });
  const plan = response.metadata["callboard-plan"];
  return { page: pageOf(response), plan: plan ? JSON.parse(plan) : undefined };
}
