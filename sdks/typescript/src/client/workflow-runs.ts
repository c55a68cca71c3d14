/** Connects the handle of a run to the gRPC client, which encodes values with the workflow's codecs. */
import { fromJson } from "@bufbuild/protobuf";

import type { Codec } from "../codec.js";
import { jsonCodec } from "../codec.js";
import type { ActionMap, AnyAction } from "../definition.js";
import type { CallOptions } from "../invoker.js";
import { protoJson } from "../json/proto-json.js";
import type { WorkflowDef } from "../workflow/definition.js";
import { codecOf, signalAction } from "../workflow/definition.js";
import type { RunUpdate } from "../workflow/run.js";
import { WorkflowRun } from "../workflow/run.js";
import type { ClientQueries } from "./queries.js";

type Call = (action: AnyAction, argument: unknown, options: CallOptions | undefined) => Promise<unknown>;

export function runOf(client: ClientQueries, def: WorkflowDef, id: string, call: Call): WorkflowRun<any, any, any, CallOptions, any> {
  const actionOf = (name: string): AnyAction => (def.actions as ActionMap)[name] ?? signalAction(def.spec, name.slice("signal.".length));
  return new WorkflowRun(id, (name, argument, options) => call(actionOf(name), argument, options), async function* (options) {
    for await (const { rows } of client.watch(def.type, "runStatus", { id }, options)) {
      for (const row of rows as unknown as RunUpdate[]) {
        yield { ...row, customStatus: statusOf(codecOf(def.spec.status), row.customStatus) };
      }
    }
  });
}

function statusOf(codec: Codec<unknown>, json: unknown): unknown {
  if (json === undefined || json === null) {
    return undefined;
  }
  return codec.schema ? fromJson(codec.schema, protoJson(json), { ignoreUnknownFields: true }) : codec.decode(jsonCodec().encode(json));
}
