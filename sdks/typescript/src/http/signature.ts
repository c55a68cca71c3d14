/** Verifies the proxy's request signatures, which follow the Standard Webhooks specification. */
import { createHmac, timingSafeEqual } from "node:crypto";

const KEY_BYTES_MIN = 16;
const CLOCK_SKEW_SECONDS_MAX = 300;
const BASE64_PREFIX = "whsec_";

/** Returns the value of a request header, given its lower-case name. */
export type HeaderLookup = (name: string) => string | undefined;

/**
 * Returns the keys of a comma-separated list of secrets.
 *
 * @throws TypeError if a secret is too short or malformed.
 */
export function parseSecrets(secrets: string): Buffer[] {
  return secrets.split(",").map((untrimmed) => {
    const secret = untrimmed.trim();
    const base64 = secret.startsWith(BASE64_PREFIX) ? secret.slice(BASE64_PREFIX.length) : undefined;
    if (base64 !== undefined && !/^[A-Za-z0-9+/]*={0,2}$/.test(base64)) {
      throw new TypeError(`The endpoint secret starts with ${BASE64_PREFIX}, but the rest is not base64.`);
    }
    const key = base64 === undefined ? Buffer.from(secret) : Buffer.from(base64, "base64");
    if (key.length < KEY_BYTES_MIN) {
      throw new TypeError(`The endpoint secret must have at least ${KEY_BYTES_MIN} bytes. Create one with "openssl rand -hex 32".`);
    }
    return key;
  });
}

/** Returns why a request is not authentic, or undefined if it is. */
export function signatureProblem(keys: readonly Buffer[], header: HeaderLookup, body: Buffer): string | undefined {
  const [id, timestamp, signatures] = [header("webhook-id"), header("webhook-timestamp"), header("webhook-signature")];
  if (!id || !timestamp || !signatures) {
    return "The request is not signed. Set CALLBOARD_ENDPOINT_SECRET for the proxy.";
  }
  if (!/^\d+$/.test(timestamp) || Math.abs(Date.now() / 1000 - Number(timestamp)) > CLOCK_SKEW_SECONDS_MAX) {
    return `The request's timestamp is more than ${CLOCK_SKEW_SECONDS_MAX} s off. Check the clocks of the proxy and the endpoint.`;
  }
  const offered = signatures.split(" ").map((signature) => Buffer.from(signature));
  const matches = keys.some((key) => {
    const expected = Buffer.from(`v1,${createHmac("sha256", key).update(`${id}.${timestamp}.`).update(body).digest("base64")}`);
    return offered.some((signature) => signature.length === expected.length && timingSafeEqual(signature, expected));
  });
  return matches ? undefined : "The signature does not match. Set the same CALLBOARD_ENDPOINT_SECRET for the proxy and the endpoint.";
}
