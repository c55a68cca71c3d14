/** The connection settings of a client or host: node addresses, TLS and credentials. */
import type { CallCredentials, ChannelCredentials, Client } from "@grpc/grpc-js";

import { variable } from "../environment.js";
import { messageOf } from "../errors.js";
import { isLocal, openChannel } from "./channel.js";
import { credentials } from "./grpc.js";
import type { NamedFile } from "./pem.js";
import { certificatesIn, privateKeyIn } from "./pem.js";
import type { TokenSource } from "./token.js";
import { callCredentials } from "./token.js";

/** The default server address. */
const DEFAULT_SERVER = "127.0.0.1:7070";

/** Connection options that `connect` and `serve` share. */
export interface ServerOptions {
  /**
   * The host:port of one or more nodes, as an array or a comma-separated string. The prefix `https://` enables TLS, and
   * `http://` disables it. Without a prefix, TLS is used if `ca` or `cert` is set. Default: the environment variable
   * CALLBOARD_SERVER, or else 127.0.0.1:7070.
   */
  readonly server?: string | readonly string[];
  /**
   * The path of a PEM file with the CA certificates to trust instead of the Node.js defaults. Default: CALLBOARD_CA.
   */
  readonly ca?: string;
  /**
   * An API key or JWT for authentication. For tokens that expire, pass a function; it is called for each gRPC call or
   * stream. Default: CALLBOARD_TOKEN.
   */
  readonly token?: TokenSource;
  /** The path of a PEM file with the client certificate. Default: CALLBOARD_CERT. */
  readonly cert?: string;
  /** PEM file with the private key of `cert`. Default: the variable CALLBOARD_CERT_KEY. */
  readonly certKey?: string;
  /** gRPC channel credentials to use instead of `ca` and `cert`. */
  readonly credentials?: ChannelCredentials;
}

/** A parsed server address. */
interface ServerAddress {
  readonly address: string;
  /** True for https://, false for http://, and undefined without a prefix. */
  readonly encrypted: boolean | undefined;
}

/** Opens the gRPC channels of one client or host. */
export class ChannelFactory {
  /** The configured host:port addresses, in order and without duplicates. There is at least one. */
  readonly addresses: readonly string[];
  readonly #own: ChannelCredentials | undefined;
  readonly #ca: NamedFile | undefined;
  readonly #cert: NamedFile | undefined;
  readonly #certKey: NamedFile | undefined;
  readonly #token: CallCredentials | undefined;
  readonly #encrypted: boolean;
  /** True if an address has an explicit http:// prefix, which permits sending the token unencrypted. */
  readonly #allowsPlaintext: boolean;

  /** @throws TypeError if the settings are invalid. They are checked here instead of on the first call. */
  constructor(options: ServerOptions) {
    this.#own = options.credentials;
    this.#ca = fileOf(options.ca, "ca", "CALLBOARD_CA");
    this.#cert = fileOf(options.cert, "cert", "CALLBOARD_CERT");
    this.#certKey = fileOf(options.certKey, "certKey", "CALLBOARD_CERT_KEY");
    const token = options.token ?? variable("CALLBOARD_TOKEN") ?? "";
    this.#token = callCredentials(token, options.token === undefined ? "CALLBOARD_TOKEN" : "token");
    const places = parseAddresses(options.server ?? variable("CALLBOARD_SERVER") ?? "");
    this.addresses = [...new Set(places.map(({ address }) => address))];
    const hasFiles = (this.#ca ?? this.#cert ?? this.#certKey) !== undefined;
    this.#encrypted = this.#own === undefined ? areEncrypted(places, hasFiles) : isSecure(this.#own);
    this.#allowsPlaintext = places.some(({ encrypted }) => encrypted === false);
    this.#credentials();
    places.forEach(({ address, encrypted }) => this.#checkToken(address, encrypted === false));
  }

  /** True if certificates come from files, so a new channel may load newer ones. */
  get reloadsCertificates(): boolean {
    return this.#own === undefined && this.#encrypted && (this.#ca ?? this.#cert) !== undefined;
  }

  /**
   * Opens a channel to a configured or discovered node. It connects on the first call.
   *
   * @param failover True if other nodes are available, so that an unresponsive node is abandoned sooner.
   * @throws Error if the address is invalid, or the token would be sent unencrypted.
   */
  open(address: string, failover = false): Client {
    this.#checkToken(address, this.#allowsPlaintext);
    return openChannel(address, this.#credentials(), this.#token, failover);
  }

  /**
   * Builds the channel credentials. Reads the files each time, because certificates can be renewed while the program
   * runs.
   */
  #credentials(): ChannelCredentials {
    if (this.#own !== undefined || !this.#encrypted) {
      return this.#own ?? credentials.createInsecure();
    }
    const ca = this.#ca === undefined ? null : certificatesIn(this.#ca);
    if (this.#cert === undefined && this.#certKey === undefined) {
      return credentials.createSsl(ca);
    }
    if (this.#cert === undefined || this.#certKey === undefined) {
      throw new TypeError("A certificate needs its key: give both cert and certKey (CALLBOARD_CERT, CALLBOARD_CERT_KEY).");
    }
    const cert = certificatesIn(this.#cert);
    const key = privateKeyIn(this.#certKey);
    try {
      return credentials.createSsl(ca, key, cert);
    } catch (error) {
      const files = `${this.#cert.path} (${this.#cert.setting}) and ${this.#certKey.path} (${this.#certKey.setting})`;
      throw new TypeError(`The certificate and key in ${files} cannot be used together: ${messageOf(error)}.`);
    }
  }

  #checkToken(address: string, allowsPlaintext: boolean): void {
    if (this.#token !== undefined && !this.#encrypted && !allowsPlaintext && !isLocal(address)) {
      throw new TypeError(
        `The token was not sent to ${address}, because the connection is not encrypted. Prefix the address with https://, ` +
          "set ca (CALLBOARD_CA), or prefix it with http:// if the network is trusted.",
      );
    }
  }
}

function fileOf(given: string | undefined, option: string, name: string): NamedFile | undefined {
  const path = given ?? variable(name) ?? "";
  return path === "" ? undefined : { setting: given === undefined ? name : option, path };
}

function parseAddresses(given: string | readonly string[]): readonly ServerAddress[] {
  const places = (typeof given === "string" ? [given] : given)
    .flatMap((text) => text.split(","))
    .map((text) => /^(?:http(s?):\/\/)?(.*?)\/?$/i.exec(text.trim()) ?? [])
    .map(([, secure, address = ""]) => ({ address, encrypted: secure === undefined ? undefined : secure !== "" }))
    .filter(({ address }) => address !== "");
  return places.length === 0 ? [{ address: DEFAULT_SERVER, encrypted: undefined }] : places;
}

/** Returns true if the addresses use TLS. Throws if only some of them do. */
function areEncrypted(places: readonly ServerAddress[], hasFiles: boolean): boolean {
  const kinds = new Set(places.map(({ encrypted = hasFiles }) => encrypted));
  if (kinds.size > 1) {
    const urls = places.map(({ address, encrypted = hasFiles }) => `${encrypted ? "https" : "http"}://${address}`).join(", ");
    throw new TypeError(`Some of these addresses are encrypted and others are not: ${urls}. Prefix all of them with https://.`);
  }
  return kinds.has(true);
}

/** Returns true if the credentials use TLS. gRPC allows `compose` only on such credentials. */
function isSecure(given: ChannelCredentials): boolean {
  try {
    given.compose(credentials.createEmpty());
    return true;
  } catch {
    return false;
  }
}
