// gRPC-Web clients for the node's services, and conversion of their errors for display.
import { BinaryReader } from "@bufbuild/protobuf/wire";
import { Code, ConnectError, createClient } from "@connectrpc/connect";
import { createGrpcWebTransport } from "@connectrpc/connect-web";

import { AccessService } from "../gen/callboard/control/v1/access_pb";
import * as control from "../gen/callboard/control/v1/control_pb";
import { DeadLettersService } from "../gen/callboard/control/v1/dead_letters_pb";
import { InsightService } from "../gen/callboard/control/v1/insight_pb";
import { NodeService } from "../gen/callboard/control/v1/node_pb";
import { QueriesService } from "../gen/callboard/control/v1/queries_pb";
import { SchedulesService } from "../gen/callboard/control/v1/schedules_pb";
import { GatewayService } from "../gen/callboard/gateway/v1/gateway_pb";
import { base, session } from "./session.svelte";

const transport = createGrpcWebTransport({
  baseUrl: base,
  interceptors: [
    (next) => (request) => {
      if (session.key && !request.header.has("authorization")) request.header.set("authorization", `Bearer ${session.key}`);
      return next(request);
    },
  ],
});

export const api = {
  access: createClient(AccessService, transport),
  actors: createClient(control.ActorsService, transport),
  cluster: createClient(control.ClusterService, transport),
  deadLetters: createClient(DeadLettersService, transport),
  gateway: createClient(GatewayService, transport),
  hosts: createClient(control.HostsService, transport),
  insight: createClient(InsightService, transport),
  node: createClient(NodeService, transport),
  queries: createClient(QueriesService, transport),
  schedules: createClient(SchedulesService, transport),
  systems: createClient(control.SystemsService, transport),
  types: createClient(control.ActorTypesService, transport),
};

/** Why a request failed. */
export interface Problem {
  code: Code;
  reason: string;
  message: string;
  metadata?: Map<string, string>;
  /** True if the error came from the network or a proxy, not from a node. */
  unreachable: boolean;
  /** True if authentication failed or permission was denied. */
  refused: boolean;
}

/** Decodes ErrorInfo. Doing so by hand keeps its descriptor out of the bundle. */
function errorInfo(bytes: Uint8Array): { reason: string; metadata: Map<string, string> } {
  const info = { reason: "", metadata: new Map<string, string>() };
  for (const reader = new BinaryReader(bytes); reader.pos < reader.len; ) {
    const [field, wireType] = reader.tag();
    if (field === 1) info.reason = reader.string();
    else if (field !== 3) reader.skip(wireType);
    else {
      const texts: string[] = [];
      for (const entry = new BinaryReader(reader.bytes()); entry.pos < entry.len; ) texts[entry.tag()[0]] = entry.string();
      info.metadata.set(texts[1] ?? "", texts[2] ?? "");
    }
  }
  return info;
}

export function problemOf(thrown: unknown): Problem {
  const { code, rawMessage, details } = ConnectError.from(thrown);
  const [info] = details.flatMap((detail) => ("type" in detail && detail.type === "google.rpc.ErrorInfo" ? [detail.value] : []));
  const { reason, metadata } = errorInfo(info ?? new Uint8Array());
  const unreachable = !reason && [Code.Unknown, Code.Unavailable, Code.DeadlineExceeded].includes(code);
  return {
    code,
    reason: reason || (unreachable ? "NO_ANSWER" : Code[code].replace(/\B[A-Z]/g, "_$&").toUpperCase()),
    message: unreachable ? `The node is not responding (${rawMessage}).` : rawMessage,
    metadata,
    unreachable,
    refused: code === Code.PermissionDenied || code === Code.Unauthenticated,
  };
}
