// gRPC-Web clients for the node's services, and conversion of their errors for display.
import { BinaryReader } from "@bufbuild/protobuf/wire";
import { Code, ConnectError, createClient } from "@connectrpc/connect";
import { createGrpcWebTransport } from "@connectrpc/connect-web";

import { AccessService } from "../gen/callboard/control/v1/access_pb";
import * as control from "../gen/callboard/control/v1/control_pb";
import { DeadLettersService } from "../gen/callboard/control/v1/dead_letters_pb";
import { InsightService } from "../gen/callboard/control/v1/insight_pb";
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
  schedules: createClient(SchedulesService, transport),
  systems: createClient(control.SystemsService, transport),
  types: createClient(control.ActorTypesService, transport),
};

/** Why a request failed. */
export interface Problem {
  code: Code;
  reason: string;
  message: string;
  /** True if the error came from the network or a proxy, not from a node. */
  unreachable: boolean;
  /** True if authentication failed or permission was denied. */
  refused: boolean;
}

export function problemOf(thrown: unknown): Problem {
  const { code, rawMessage, details } = ConnectError.from(thrown);
  let reason = "";
  for (const detail of details) {
    // The reason is the first field of ErrorInfo. Decoding it by hand keeps that descriptor out of the bundle.
    if ("type" in detail && detail.type === "google.rpc.ErrorInfo" && detail.value[0] === 10) {
      reason ||= new BinaryReader(detail.value.subarray(1)).string();
    }
  }
  const unreachable = !reason && [Code.Unknown, Code.Unavailable, Code.DeadlineExceeded].includes(code);
  return {
    code,
    reason: reason || (unreachable ? "NO_ANSWER" : Code[code].replace(/\B[A-Z]/g, "_$&").toUpperCase()),
    message: unreachable ? `The node is not responding (${rawMessage}).` : rawMessage,
    unreachable,
    refused: code === Code.PermissionDenied || code === Code.Unauthenticated,
  };
}
