/** Converts gRPC errors to `CallboardError`s: decodes the status details and detects lost connections. */
import { fromBinary } from "@bufbuild/protobuf";
import type { Any } from "@bufbuild/protobuf/wkt";
import { anyUnpack } from "@bufbuild/protobuf/wkt";
import type { ServiceError } from "@grpc/grpc-js";

import type { RetryAdvice } from "../errors.js";
import { ActorError, CallboardError, Code } from "../errors.js";
import { ErrorInfoSchema, RetryInfoSchema, StatusSchema } from "../gen/google/rpc/status_pb.js";

/** The error reason for a lost connection. */
export const CONNECTION_LOST = "CONNECTION_LOST";

/** The error reason that is used if the server supplied none. Such errors come from gRPC itself or from a proxy. */
export const GRPC_ERROR = "GRPC_ERROR";

/**
 * The error reason for failed authentication. If a stream fails with this reason after the node had accepted the
 * stream, the token has probably expired. The client may then reopen the stream once.
 */
export const UNAUTHENTICATED = "UNAUTHENTICATED";

/** The error reasons for failed authentication or authorisation. */
export const AUTH_REASONS: ReadonlySet<string> = new Set([UNAUTHENTICATED, "PERMISSION_DENIED"]);

/** The message of the CANCELLED status that the server's transport sends when a call reaches its deadline. */
const SERVER_TIMEOUT = "Timeout expired";

/** Hints for TLS misconfigurations, each with a pattern that matches gRPC's error message. */
const ADVICE: readonly (readonly [sign: RegExp, advice: string])[] = [
  [/Last error: (Failed to connect|Protocol error)/, "if the node uses TLS, prefix its address with https://"],
  [/wrong version number/, "the node does not use TLS: prefix its address with http://"],
  [/unable to (verify|get)|self.signed/i, "set ca, or CALLBOARD_CA, to the certificate file of the CA that signed the node's certificate"],
  [/certificate required/, "set cert and certKey, or CALLBOARD_CERT and CALLBOARD_CERT_KEY"],
];

/** Matches the claim of an error message that a call had no effect. */
const NOT_RUN = /\b(t)h(?:e|is) (?:call|action) (?:was|did) not (?:run|sent)/gi;

const DETAILS_KEY = "grpc-status-details-bin";
const DOMAIN = "callboard.io";

/** The keys of ErrorInfo.metadata that correspond to fields of CallError. */
const RETRY_KEY = "retry";
const FROM_ACTOR_KEY = "from_actor";
const CRASHED_KEY = "crashed";

const RETRIES: Readonly<Record<string, RetryAdvice>> = {
  RETRY_SAFE: "safe",
  RETRY_SAME_ID: "same-id",
};

/** Converts a gRPC error to a `CallboardError`. */
export function errorFromStatus(error: ServiceError, server: string): CallboardError {
  const [bytes] = error.metadata?.get(DETAILS_KEY) ?? [];
  const details = bytes instanceof Buffer ? detailsOf(bytes) : [];
  const info = details.map((any) => anyUnpack(any, ErrorInfoSchema)).find((found) => found?.domain === DOMAIN);
  if (info === undefined) {
    return withoutDetails(error, server);
  }
  const delay = details.map((any) => anyUnpack(any, RetryInfoSchema)).find((found) => found !== undefined);
  const retryAfterMs = Number(delay?.retryDelay?.seconds ?? 0n) * 1_000 + (delay?.retryDelay?.nanos ?? 0) / 1e6;
  const { [RETRY_KEY]: retry, [FROM_ACTOR_KEY]: fromActor, [CRASHED_KEY]: crash, ...metadata } = info.metadata;
  const customDetails = details.filter((any) => !isPlatformDetail(any));
  if (fromActor === "true") {
    const tryAgain = retryAdvice(retry, false) === "safe" && retryAfterMs;
    const facts = { metadata, details: customDetails, crashed: crash === "true", tryAgain };
    return new ActorError(error.code as Code, info.reason, error.details, facts);
  }
  return new CallboardError(error.code, info.reason, error.details, {
    metadata,
    details: customDetails,
    retry: retryAdvice(retry, delay !== undefined),
    retryAfterMs,
  });
}

/** Builds the error for a connection that was lost or could not be established. */
export function connectionLost(server: string, cause?: Error): CallboardError {
  const advice = ADVICE.find(([sign]) => sign.test(cause?.message ?? ""))?.[1];
  const detail = cause === undefined ? "" : ` (${cause.message}${advice === undefined ? "" : `; ${advice}`})`;
  return new CallboardError(
    Code.UNAVAILABLE,
    CONNECTION_LOST,
    `There is no connection to ${server}${detail}. The call may have run; retry only with the same idempotency key.`,
    { retry: "same-id", cause },
  );
}

/** Corrects the final error of a call of which an earlier attempt may have run. The node knows only of the last attempt. */
export function afterPossibleRun(error: CallboardError): CallboardError {
  const retry: RetryAdvice = error.retry === "safe" ? "same-id" : error.retry;
  const facts = { ...error, retry, cause: error };
  if (error.fromActor) {
    return retry === error.retry ? error : new ActorError(error.code as Code, error.reason, error.message, facts);
  }
  const text = error.message.replace(NOT_RUN, "$1he last attempt was refused");
  if (retry === error.retry && text === error.message) {
    return error;
  }
  const message = `${text.replace(/\.$/, "")}. An earlier attempt may have run; retry only with the same idempotency key.`;
  return new CallboardError(error.code, error.reason, message, facts);
}

/** Returns a PAYLOAD_TOO_LARGE error if a call exceeds the message size limit, otherwise undefined. */
export function tooLarge(bytes: number, limit: number): CallboardError | undefined {
  return bytes <= limit
    ? undefined
    : new CallboardError(
        Code.INVALID_ARGUMENT,
        "PAYLOAD_TOO_LARGE",
        `The call is ${bytes} bytes, but the limit is ${limit}. It was not sent; make its argument smaller.`,
        { metadata: { limit: String(limit), bytes: String(bytes) } },
      );
}

/** Parses the server's retry advice. If there is none, a RetryInfo detail permits a retry with the same request id. */
function retryAdvice(advice: string | undefined, hasDelay: boolean): RetryAdvice {
  if (advice === undefined) {
    return hasDelay ? "same-id" : "never";
  }
  return RETRIES[advice] ?? "never";
}

function withoutDetails(error: ServiceError, server: string): CallboardError {
  switch (error.code as number) {
    case Code.UNAVAILABLE:
      return connectionLost(server, error);
    case Code.DEADLINE_EXCEEDED:
      return new CallboardError(error.code, "DEADLINE_EXCEEDED", error.details, { cause: error });
    case Code.CANCELLED:
      if (error.details === SERVER_TIMEOUT) {
        return new CallboardError(Code.DEADLINE_EXCEEDED, "DEADLINE_EXCEEDED", error.details, { cause: error });
      }
      return new CallboardError(error.code, "CANCELLED", error.details, { cause: error });
    case Code.UNAUTHENTICATED:
      return new CallboardError(error.code, "UNAUTHENTICATED", error.details, { cause: error });
    case Code.PERMISSION_DENIED:
      return new CallboardError(error.code, "PERMISSION_DENIED", error.details, { cause: error });
    default:
      return new CallboardError(error.code, GRPC_ERROR, error.details, { cause: error });
  }
}

function detailsOf(bytes: Buffer): readonly Any[] {
  try {
    return fromBinary(StatusSchema, bytes).details;
  } catch {
    // A proxy may truncate or replace trailers. The status code and message are still usable.
    return [];
  }
}

function isPlatformDetail(any: Any): boolean {
  return any.typeUrl.endsWith("/google.rpc.ErrorInfo") || any.typeUrl.endsWith("/google.rpc.RetryInfo");
}
