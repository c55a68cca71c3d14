// Reads the text of a resumable stream from its log. A viewer may read the log, but may not call the action `read`.
import type { CallOptions } from "@connectrpc/connect";

import type { ActorTypeDefinition } from "../gen/callboard/type/v1/type_pb";
import { api } from "./api";
import { replyText } from "./queries";
import type { Address } from "./workflows";

/** The action that marks a stream type. Only the node calls it, when a stream may have expired. */
export const STREAM_MARKER = "$stream";

export const isStream = (definition?: ActorTypeDefinition): boolean => !!definition?.actions.some(({ name }) => name === STREAM_MARKER);

interface LogPage {
  entries: { position: number; value: { part: string; values?: unknown[]; reset?: boolean } }[];
  more: boolean;
  firstPosition: number;
}

export interface StreamText {
  /** The string values of each part, in the order of the parts' first values. */
  parts: Map<string, string>;
  after: number;
  firstPosition: number;
  more: boolean;
}

/** Reads the next page of the log, and applies it to the text so far. */
export async function readStream(actor: Address, options: CallOptions, earlier?: StreamText): Promise<StreamText> {
  let after = earlier?.after ?? 0;
  const argument = { case: "jsonText", value: JSON.stringify({ after, limit: 1_000, deletions: true }) } as const;
  const { entries, more, firstPosition }: LogPage = JSON.parse(replyText(await api.gateway.invoke({ actor, action: "$log", argument }, options)));
  // The first position changes when the stream expires or is deleted.
  const parts = new Map(earlier?.firstPosition === firstPosition ? earlier.parts : []);
  for (const { position, value: { part, values, reset } } of entries) {
    if (reset) parts.delete(part);
    if (values?.length) parts.set(part, (parts.get(part) ?? "") + values.filter((it) => typeof it === "string").join(""));
    after = position;
  }
  return { parts, after, firstPosition, more };
}
