// What a page has that was built with protobuf-es and connect-web, and nothing of Callboard's.
export { createClient } from "@connectrpc/connect";
export { createConnectTransport, createGrpcWebTransport } from "@connectrpc/connect-web";

export { GatewayService } from "./build/es/callboard/gateway/v1/gateway_pb.js";
export { BookSchema, Shelf } from "./build/es/library_pb.js";
