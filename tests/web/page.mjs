// The modules that test pages import. They use only protobuf-es and connect-web, not the Callboard SDK.
export { createClient } from "@connectrpc/connect";
export { createConnectTransport, createGrpcWebTransport } from "@connectrpc/connect-web";

export { GatewayService } from "./build/es/callboard/gateway/v1/gateway_pb.js";
export { BookSchema, Shelf } from "./build/es/library_pb.js";
export { Lot } from "./build/es/lots_pb.js";
