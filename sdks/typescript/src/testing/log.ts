/** The test kit's in-memory log of its actor. */
import { getOption } from "@bufbuild/protobuf";

import { decodeLoosely, JSON_TYPE } from "../codec.js";
import type { ActorDef } from "../definition.js";
import { toMillis } from "../duration.js";
import { CallboardError, Code, errorToWire } from "../errors.js";
import { actor as actorOption } from "../gen/callboard/options/v1/options_pb.js";
import type { ActorAddress } from "../invoker.js";
import type { EntryOut, LogOptions, WireEntry } from "../queries/log.js";
import { READ_LOG } from "../queries/log.js";
import type { CallOutcome, CallRequest } from "../turn/calls.js";
import type { TurnWorkflow } from "../turn/outputs.js";
import { isSelf } from "../turn/timers.js";

const PAGE_ENTRIES_DEFAULT = 100;
const PAGE_ENTRIES_MAX = 1_000;

type Committed = EntryOut & { readonly position: number; readonly atMs: number };

/** Keeps committed entries, and serves `$log` as a node does. */
export class KitLog {
  readonly #self: ActorAddress;
  readonly #now: () => number;
  readonly #maxEntries: number;
  readonly #maxAgeMs: number;
  readonly #entries: Committed[] = [];
  #position = 0;

  constructor({ settings, service }: ActorDef, self: ActorAddress, now: () => number) {
    const inCode = settings?.log;
    const inProto = inCode === undefined ? service && getOption(service, actorOption).log : undefined;
    this.#self = self;
    this.#now = now;
    this.#maxEntries = Number(inCode?.maxEntries ?? inProto?.maxEntries ?? 0) || Infinity;
    this.#maxAgeMs = toMillis(inCode?.maxAge ?? Number(inProto?.maxAgeMs ?? 0)) || Infinity;
  }

  /** The entries that have not expired, oldest first. */
  get entries(): Committed[] {
    return this.#entries.filter(({ atMs }) => this.#now() - atMs <= this.#maxAgeMs);
  }

  /** Applies a committed turn. */
  commit(workflow: TurnWorkflow | undefined): void {
    for (const entry of workflow?.log ?? []) {
      this.#position += 1;
      this.#entries.push({ ...entry, position: this.#position, atMs: this.#now() });
    }
    this.#entries.splice(0, workflow?.delete === true ? Infinity : this.#entries.length - this.#maxEntries);
  }

  /** Answers a turn's read of its own log, and refuses all other queries. */
  async answer({ target, action, argument }: CallRequest, exists: boolean): Promise<CallOutcome> {
    if (action.name !== READ_LOG.name || !isSelf(target, this.#self)) {
      return { case: "error", value: errorToWire(needsNode(target.type, action.name), false) };
    }
    const { after = 0, before, limit, newestFirst, deletions } = argument as LogOptions;
    const matches = this.entries.filter(({ position }) => position > after && position < (before || Infinity));
    const page = (newestFirst === true ? matches.reverse() : matches).slice(0, Math.min(limit || PAGE_ENTRIES_DEFAULT, PAGE_ENTRIES_MAX));
    const bounds = deletions && { firstPosition: this.entries[0]?.position ?? this.#position + 1, exists };
    return { case: "reply", value: READ_LOG.output.encode({ entries: page.map(toWire), more: matches.length > page.length, ...bounds }) };
  }
}

/** Returns the error for a query, which the kit cannot run. */
export function needsNode(type: string, query: string): CallboardError {
  const message =
    `The test kit cannot run "${query}" of type "${type}": queries and other actors' logs need a real node. ` +
    "Run the test under `callboard dev --ephemeral`.";
  return new CallboardError(Code.UNIMPLEMENTED, "UNIMPLEMENTED", message);
}

function toWire({ position, atMs, payload }: Committed): WireEntry {
  const { contentType, typeUrl, data } = payload;
  const time = new Date(atMs).toISOString();
  return contentType === JSON_TYPE
    ? { position, time, value: decodeLoosely(payload) }
    : { position, time, value: null, contentType, typeUrl, data: Buffer.from(data).toString("base64") };
}
