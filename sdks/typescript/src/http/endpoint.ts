/** Authenticates and routes the proxy's requests, independently of the HTTP server. */
import type { AnyActor } from "../binding.js";
import { variable } from "../environment.js";
import { errorToWire, messageOf } from "../errors.js";
import type { HostedTypes } from "../host/bindings.js";
import { bindAll, definitionsOf } from "../host/bindings.js";
import type { Logger } from "../logger.js";
import { guarded, stderrLogger } from "../logger.js";
import type { StreamType } from "../streams/definition.js";
import { unknownAction } from "../turn/host-errors.js";
import { buildLabel } from "../workflow/build-label.js";
import type { HostedWorkflow } from "../workflow/definition.js";
import type { TurnRequest } from "./documents.js";
import { errorText, parseTurn } from "./documents.js";
import type { Respond } from "./http-turn.js";
import { HttpTurn, refuse } from "./http-turn.js";
import { HttpWorkflow } from "./http-workflow.js";
import { manifestText } from "./manifest.js";
import type { HeaderLookup } from "./signature.js";
import { parseSecrets, signatureProblem } from "./signature.js";

/** Settings of an HTTP host. */
export interface EndpointOptions {
  /** The actor types to run. They must use JSON and have no streaming actions. */
  readonly actors?: readonly AnyActor[];
  /** The workflows to run. They must use JSON. */
  readonly workflows?: readonly HostedWorkflow[];
  /** The stream types to register. */
  readonly streams?: readonly StreamType[];
  /** The proxy's signing secret, or several separated by commas. Default: the variable CALLBOARD_ENDPOINT_SECRET. */
  readonly secret?: string | undefined;
  /** Accepts unsigned requests if no secret is set. Use it only if nothing but the proxy can reach the endpoint. */
  readonly allowUnsigned?: boolean;
  /** The maximum size of a request, which contains the state and the argument. Default 16 MiB. */
  readonly maxBodyBytes?: number;
  /** The version of this code, for rollouts. Default: the variable CALLBOARD_HOST_VERSION. */
  readonly version?: string;
  /** The logger for the SDK and for `ctx.log`. Default: standard error, at level "info" and above. */
  readonly logger?: Logger;
}

const DEFAULT_BODY_BYTES = 16 * 1024 * 1024;

/** The part of an HTTP host that `fetchHandler` and `requestListener` share. */
export class Endpoint {
  readonly logger: Logger;
  readonly maxBodyBytes: number;
  readonly #types: HostedTypes;
  readonly #manifest: string;
  readonly #build: string | undefined;
  readonly #keys: readonly Buffer[] | undefined;

  /** @param entry The function that the user called, for error messages. */
  constructor(entry: string, options: EndpointOptions) {
    const secret = options.secret?.trim() || variable("CALLBOARD_ENDPOINT_SECRET");
    if (secret === undefined && options.allowUnsigned !== true) {
      throw new TypeError(
        `${entry} needs a secret to verify requests. Set CALLBOARD_ENDPOINT_SECRET or the option "secret". ` +
          "If only the proxy can reach this endpoint, you can pass allowUnsigned: true instead.",
      );
    }
    this.#keys = secret === undefined ? undefined : parseSecrets(secret);
    this.maxBodyBytes = options.maxBodyBytes ?? DEFAULT_BODY_BYTES;
    if (!Number.isSafeInteger(this.maxBodyBytes) || this.maxBodyBytes < 1) {
      throw new TypeError(`maxBodyBytes must be a positive integer, not ${this.maxBodyBytes}.`);
    }
    this.logger = guarded(options.logger ?? stderrLogger());
    this.#types = bindAll(entry, options, this.logger);
    this.#build = buildLabel(options.workflows);
    this.#manifest = manifestText(definitionsOf(this.#types).types, options.version || variable("CALLBOARD_HOST_VERSION"));
  }

  /**
   * Handles a request. If its turn is still running, returns a function that cancels the turn.
   *
   * @param body The body, or undefined if it exceeds `maxBodyBytes`.
   */
  handle(method: string | undefined, header: HeaderLookup, body: Buffer | undefined, respond: Respond): (() => void) | undefined {
    if (body === undefined) {
      return refuse(respond, 413, `The request exceeds the endpoint's maxBodyBytes of ${this.maxBodyBytes}.`);
    }
    const problem = this.#keys && signatureProblem(this.#keys, header, body);
    if (problem !== undefined) {
      return refuse(respond, 401, problem);
    }
    if (!this.#keys && header("origin")) {
      return refuse(respond, 403, "The endpoint does not accept unsigned requests from web pages.");
    }
    if (method === "GET") {
      respond(200, this.#manifest, this.#build ? { "callboard-build": this.#build } : {});
      return undefined;
    }
    return method === "POST" ? this.#run(body, respond) : refuse(respond, 405, "The endpoint accepts only GET and POST.");
  }

  #run(body: Buffer, respond: Respond): (() => void) | undefined {
    let request: TurnRequest;
    try {
      request = parseTurn(body.toString());
    } catch (error) {
      return refuse(respond, 400, `The request is not a turn: ${messageOf(error)}`);
    }
    const workflow = this.#types.workflows.get(request.spec.actor.type);
    if (workflow !== undefined) {
      return new HttpWorkflow(workflow, request, this.logger, respond).start();
    }
    const binding = this.#types.bindings.get(request.spec.actor.type);
    if (binding === undefined) {
      respond(200, errorText(errorToWire(unknownAction(request.spec), false)));
      return undefined;
    }
    return new HttpTurn(binding, request, this.logger, respond).start();
  }
}
