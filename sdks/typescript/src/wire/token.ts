/** Sends the API key or JWT of a client or host with every RPC. The token never appears in an error. */
import type { CallCredentials } from "@grpc/grpc-js";

import { Code, messageOf } from "../errors.js";
import { credentials, Metadata } from "./grpc.js";

/** A token, or a function that returns one at the start of each RPC. */
export type TokenSource = string | (() => string | PromiseLike<string>);

/** How long to wait for a token function. */
const TOKEN_TIMEOUT_MS = 10_000;

/**
 * Returns call credentials that add the token to RPCs, or undefined if the token is empty.
 *
 * @param setting The option or variable that supplied the token, for error messages.
 * @throws TypeError if the token is not a valid header value.
 */
export function callCredentials(source: TokenSource, setting: string): CallCredentials | undefined {
  if (typeof source !== "function") {
    const metadata = metadataOf(source, setting);
    return metadata && credentials.createFromMetadataGenerator((_call, done) => done(null, metadata));
  }
  return credentials.createFromMetadataGenerator((_call, done) => {
    fetchToken(source).then(
      (token) => {
        try {
          done(null, metadataOf(token, `the result of the function in ${setting}`) ?? new Metadata());
        } catch (error) {
          done(withCode(Code.UNAUTHENTICATED, messageOf(error)));
        }
      },
      // The token provider may recover, so let the call be retried as after a lost connection.
      (error: unknown) => done(withCode(Code.UNAVAILABLE, `the function in ${setting} failed: ${messageOf(error)}`)),
    );
  });
}

function metadataOf(token: unknown, setting: string): Metadata | undefined {
  // Pasted keys often include a trailing newline or the "Bearer" prefix.
  const text = typeof token === "string" ? token.trim().replace(/^bearer(\s+|$)/i, "") : undefined;
  if (text === undefined || !/^[\x20-\x7e]*$/.test(text)) {
    throw new TypeError(`${setting} is not a valid token: it must be a single line of ASCII characters.`);
  }
  if (text === "") {
    return undefined;
  }
  const metadata = new Metadata();
  metadata.set("authorization", `Bearer ${text}`);
  return metadata;
}

/** Calls the token function with a timeout. */
async function fetchToken(source: () => string | PromiseLike<string>): Promise<string> {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<never>((_resolve, reject) => {
    timer = setTimeout(() => reject(new Error(`it returned no token within ${TOKEN_TIMEOUT_MS} ms`)), TOKEN_TIMEOUT_MS);
  });
  try {
    return await Promise.race([source(), late]);
  } finally {
    clearTimeout(timer);
  }
}

/** Creates an error with a `code`, which gRPC uses as the call's status. */
function withCode(code: Code, message: string): Error {
  return Object.assign(new Error(message), { code });
}
