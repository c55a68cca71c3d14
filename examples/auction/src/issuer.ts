/** A token issuer for development. It signs a token for any name without a password, so it must stay on loopback. */
import { exportJWK, generateKeyPair, SignJWT } from "jose";

export const AUDIENCE = "auction";

export interface Issuer {
  /** The JSON documents that the node fetches to find the public key, keyed by URL path. */
  documents: Record<string, unknown>;
  tokenFor(subject: string): Promise<string>;
}

export async function createIssuer(url: string): Promise<Issuer> {
  const { privateKey, publicKey } = await generateKeyPair("ES256");
  const header = { alg: "ES256", kid: "development" };
  return {
    documents: {
      "/.well-known/openid-configuration": { issuer: url, jwks_uri: `${url}/jwks.json` },
      "/jwks.json": { keys: [{ ...(await exportJWK(publicKey)), ...header, use: "sig" }] },
    },
    tokenFor: (subject) =>
      new SignJWT()
        .setProtectedHeader(header)
        .setIssuer(url)
        .setAudience(AUDIENCE)
        .setSubject(subject)
        .setIssuedAt()
        .setExpirationTime("15m")
        .sign(privateKey),
  };
}
