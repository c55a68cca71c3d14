// Implements the service of Connect's conformance suite. Each request specifies its response, and each response echoes
// its request.
import { setTimeout as pause } from "node:timers/promises";

import { create, toBinary } from "@bufbuild/protobuf";
import { anyPack } from "@bufbuild/protobuf/wkt";
import { ActorError, serve, silentLogger } from "@callboard/sdk";

import { ServerCompatResponseSchema } from "../build/connect/gen/connectrpc/conformance/v1/server_compat_pb.js";
import { ConformanceServiceActor } from "../build/connect/gen/connectrpc/conformance/v1/service_actor.js";
import * as pb from "../build/connect/gen/connectrpc/conformance/v1/service_pb.js";

/** Sets the requested response headers and trailers. Returns a description of the request as the action received it. */
function begin(ctx, schema, request) {
  const { responseHeaders = [], responseTrailers = [] } = request.responseDefinition ?? {};
  responseHeaders.forEach(({ name, value }) => ctx.setReplyMetadata(name, value.join(", ")));
  responseTrailers.forEach(({ name, value }) => ctx.setReplyMetadata(`trailer-${name}`, value.join(", ")));
  const left = ctx.deadline - Date.now();
  return create(pb.ConformancePayload_RequestInfoSchema, {
    // A call without a deadline gets the default of 30 s, which must not be reported as a timeout.
    timeoutMs: left < 20_000 ? BigInt(left) : undefined,
    requestHeaders: Object.entries(ctx.metadata).map(([name, value]) => ({ name, value: [value] })),
    requests: [anyPack(schema, request)],
  });
}

function failure({ code, message = "", details }, info) {
  const more = info ? [anyPack(pb.ConformancePayload_RequestInfoSchema, info)] : [];
  return new ActorError(code, "", message, { details: [...details, ...more] });
}

async function answer(ctx, schema, request) {
  const requestInfo = begin(ctx, schema, request);
  const { response, responseDelayMs = 0 } = request.responseDefinition ?? {};
  await pause(responseDelayMs);
  if (response?.case === "error") {
    throw failure(response.value, requestInfo);
  }
  return { payload: { data: response?.value, requestInfo } };
}

class Conformance extends ConformanceServiceActor {
  unary(ctx, request) {
    return answer(ctx, pb.UnaryRequestSchema, request);
  }

  idempotentUnary(ctx, request) {
    return answer(ctx, pb.IdempotentUnaryRequestSchema, request);
  }

  async *serverStream(ctx, request) {
    let requestInfo = begin(ctx, pb.ServerStreamRequestSchema, request);
    const { responseData = [], responseDelayMs, error } = request.responseDefinition ?? {};
    for (const data of responseData) {
      await pause(responseDelayMs);
      yield { payload: { data, requestInfo } };
      requestInfo = undefined;
    }
    if (error) {
      throw failure(error, requestInfo);
    }
  }
}

await serve({ actors: [Conformance], logger: silentLogger });
const [host, port] = process.env.CALLBOARD_SERVER.split(":");
const where = toBinary(ServerCompatResponseSchema, create(ServerCompatResponseSchema, { host, port: Number(port) }));
process.stdout.write(Buffer.from([0, 0, 0, where.length, ...where]));
