/** Generates test certificates with openssl, in a temporary directory that is deleted after the tests. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after } from "node:test";

import { ServerCredentials } from "@grpc/grpc-js";

/** A certificate and its key, as files. */
export interface Identity {
  readonly cert: string;
  readonly certKey: string;
}

/** The directory with the files. Tests may add their own. */
export const folder = mkdtempSync(join(tmpdir(), "callboard-tls-"));
after(() => rmSync(folder, { recursive: true, force: true }));

/** Creates a CA, or a certificate that a CA signed. */
export function certify(name: string, authority?: Identity, hosts = "DNS:localhost,IP:127.0.0.1"): Identity {
  const [cert, certKey] = [join(folder, `${name}.pem`), join(folder, `${name}.key`)];
  const signed = authority === undefined ? [] : ["-CA", authority.cert, "-CAkey", authority.certKey];
  const added = authority === undefined ? [] : ["-addext", `subjectAltName=${hosts}`];
  const key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-keyout", certKey];
  execFileSync("openssl", ["req", "-x509", ...key, "-out", cert, "-days", "2", "-subj", `/CN=${name}`, ...signed, ...added], {
    stdio: "pipe",
  });
  return { cert, certKey };
}

/** Returns a node's TLS credentials. With a CA, the node requires client certificates from that CA. */
export function serverTls({ cert, certKey }: Identity, asks?: Identity): ServerCredentials {
  const pair = { cert_chain: readFileSync(cert), private_key: readFileSync(certKey) };
  return ServerCredentials.createSsl(asks === undefined ? null : readFileSync(asks.cert), [pair], asks !== undefined);
}
