/** Helpers for gRPC servers whose behaviour a test scripts. */
import type { TestContext } from "node:test";
import { promisify } from "node:util";

import type { DescMethod, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import type { ServerWritableStream, UntypedHandleCall } from "@grpc/grpc-js";
import { Server, ServerCredentials } from "@grpc/grpc-js";

import type { Client } from "@callboard/sdk";
import { connect } from "@callboard/sdk";

/** The server's side of a call that has one request. */
export type ScriptedCall<M extends DescMethod> = ServerWritableStream<MessageShape<M["input"]>, MessageInitShape<M["output"]>>;

/** Serves a method with a handler of the given kind. */
export function addMethod(server: Server, method: DescMethod, kind: "unary" | "serverStream" | "bidi", handler: UntypedHandleCall): void {
  const encode = (message: Record<string, unknown>): Buffer => Buffer.from(toBinary(method.output, create(method.output, message)));
  server.register(`/${method.parent.typeName}/${method.name}`, handler, encode, (bytes) => fromBinary(method.input, bytes), kind);
}

/** Listens on a free port of the loopback interface, and returns host:port. */
export async function listen(server: Server, credentials = ServerCredentials.createInsecure()): Promise<string> {
  return `127.0.0.1:${await promisify(server.bindAsync.bind(server))("127.0.0.1:0", credentials)}`;
}

/**
 * Returns a client of a server with one method. Both stop after the test. On the wire, a unary call is a stream of one
 * message.
 */
export async function scripted<M extends DescMethod>(t: TestContext, method: M, handler: (call: ScriptedCall<M>) => void): Promise<Client> {
  const server = new Server();
  addMethod(server, method, "serverStream", handler);
  const client = connect({ server: await listen(server), timeout: "2m" });
  t.after(() => {
    client.close();
    server.forceShutdown();
  });
  return client;
}
