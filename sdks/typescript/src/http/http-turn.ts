/** Runs the turn of one HTTP request, and sends its nested calls and heartbeats to the proxy. */
import type { Binding } from "../binding.js";
import { errorToWire, messageOf } from "../errors.js";
import { watchDeadline } from "../host/deadline.js";
import type { Logger } from "../logger.js";
import type { StreamWrite } from "../streams/writer.js";
import type { CallOutcome, CallRequest } from "../turn/calls.js";
import type { TurnCompletion, TurnEnvironment } from "../turn/execution.js";
import { Execution } from "../turn/execution.js";
import type { TurnRequest } from "./documents.js";
import { callText, errorText, parseCallResult, resultText, streamWriteText } from "./documents.js";

/** Sends the response to a request. The body is JSON. */
export type Respond = (status: number, body: string, headers?: Readonly<Record<string, string>>) => void;

/** Responds with an HTTP error. */
export function refuse(respond: Respond, status: number, message: string): undefined {
  respond(status, JSON.stringify({ message }));
}

/** Posts a document to one of the proxy's callback routes. */
export async function postCallback({ callbackUrl }: TurnRequest, route: string, body: string, signal: AbortSignal): Promise<{ status: number; text: string }> {
  const headers = { "content-type": "application/json" };
  const response = await fetch(`${callbackUrl}/${route}`, { method: "POST", headers, body, signal, redirect: "manual" });
  return { status: response.status, text: await response.text() };
}

/** Describes a failed callback without its URL, which contains a token. */
export function explainCallback({ callbackUrl }: TurnRequest, error: unknown): string {
  const cause = messageOf((error as Error).cause ?? error).replaceAll(callbackUrl, "CALLBACK_URL");
  return `${cause}; check that the endpoint can reach the proxy's --callback-url`;
}

/** One turn. It responds exactly once. */
export class HttpTurn implements TurnEnvironment {
  readonly logger: Logger;
  readonly #request: TurnRequest;
  readonly #execution: Execution;
  readonly #respond: Respond;
  /** Aborts the pending callbacks when the turn ends. */
  #callbacks: AbortController | undefined;

  constructor(binding: Binding, request: TurnRequest, logger: Logger, respond: Respond) {
    this.logger = logger;
    this.#request = request;
    this.#execution = new Execution(binding, request.spec, this);
    this.#respond = (status, body) => {
      clearTimeout(this.#execution.timer);
      this.#callbacks?.abort();
      respond(status, body);
    };
  }

  /** Starts the turn. If it is still running, returns a function that cancels it. */
  start(): (() => void) | undefined {
    const end = this.#execution.start(this.#request.image, (later) => this.#finish(later));
    if (end !== undefined) {
      this.#finish(end);
      return undefined;
    }
    watchDeadline(this.#execution);
    return () => this.#execution.abort("cancelled");
  }

  now(): number {
    return Date.now();
  }

  call({ calls }: Execution, request: CallRequest): void {
    try {
      this.#post("call", callText(request))
        .then((text) => calls.settle(request.index, parseCallResult(text)))
        .catch((error: unknown) => this.#abandon(error));
    } catch (error) {
      calls.settle(request.index, { case: "error", value: errorToWire(error) });
    }
  }

  write(_execution: Execution, write: StreamWrite): Promise<CallOutcome> {
    return this.#post("stream", streamWriteText(write))
      .then(parseCallResult)
      .catch((error: unknown) => {
        this.#abandon(error);
        throw this.#execution.endedError();
      });
  }

  alive(execution: Execution): void {
    this.#post("heartbeat", "{}").catch((error: unknown) => {
      if (!execution.ended) {
        execution.log("warn", "a heartbeat failed", { why: explainCallback(this.#request, error) });
      }
    });
  }

  message(): never {
    throw new TypeError("An HTTP host cannot stream.");
  }

  async #post(route: string, body: string): Promise<string> {
    const { signal } = (this.#callbacks ??= new AbortController());
    const { status, text } = await postCallback(this.#request, route, body, signal);
    // Status 400 has an error document for the action.
    if (status !== 200 && status !== 400) {
      throw new Error(`status ${status}`);
    }
    return text;
  }

  /**
   * Ends the turn with a retryable status after a nested call got no result. The call may have been applied, so the action
   * must not handle the failure and commit.
   */
  #abandon(error: unknown): void {
    if (!this.#execution.ended) {
      const why = explainCallback(this.#request, error);
      this.#execution.log("error", "a turn was abandoned, because a nested call got no result", { why });
      this.#execution.abort("detached");
      refuse(this.#respond, 503, `A nested call got no result: ${why}`);
    }
  }

  #finish(end: TurnCompletion): void {
    const { outcome } = end;
    if (outcome.case === "cancelled") {
      return refuse(this.#respond, 504, "The turn was cancelled or exceeded its timeout.");
    }
    let body: string;
    try {
      body =
        outcome.case === "reply"
          ? resultText(this.#execution, outcome.value, end)
          : errorText(outcome.value, end.stackTrace, this.#execution.replyMetadata);
    } catch (error) {
      this.#execution.log("error", "a turn was discarded", { why: messageOf(error) });
      body = errorText(errorToWire(error));
    }
    this.#respond(200, body);
  }
}
