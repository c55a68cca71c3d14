/** Manages dead letters (`client.deadLetters`): calls and channel messages that could not be delivered. */
import { idToAddress } from "../address.js";
import { decodeLoosely } from "../codec.js";
import type { CallboardError } from "../errors.js";
import { errorFromWire } from "../errors.js";
import type { DeadLetterFailure as WireFailure } from "../gen/callboard/control/v1/dead_letters_pb.js";
import { DeadLettersService } from "../gen/callboard/control/v1/dead_letters_pb.js";
import type { ActorAddress } from "../invoker.js";
import { unixMillis } from "../turn/outputs.js";
import type { Control, ToolOptions } from "./control.js";

/** A one-way call or channel message that could not be delivered. */
export interface DeadLetter {
  /** The dead letter's id, for `retry` and `drop`. */
  readonly id: string;
  /** The actor that sent the call or message. */
  readonly source: ActorAddress;
  /** The target actor. For a channel message, its type and key are empty. */
  readonly target: ActorAddress;
  /** The action's wire name; empty for a channel message. */
  readonly action: string;
  /** The channel of a message; empty for a call. */
  readonly channel: string;
  /** The call's argument or the channel message: the decoded value if it is JSON, otherwise the raw bytes. */
  readonly argument: unknown;
  /** The request id of the call. */
  readonly requestId: string;
  /** The error that prevented delivery. */
  readonly error: CallboardError | undefined;
  /** The number of delivery attempts. */
  readonly attempts: number;
  /** When the sender's turn was committed. */
  readonly createdAt: Date;
  /** When the call or message became a dead letter. */
  readonly diedAt: Date;
}

/** Selects dead letters. A dead letter must match every field that is set. */
export interface DeadLetterFilter {
  /** The type of the actor that made the call. */
  readonly sourceType?: string;
  /** The type of the target actor. */
  readonly targetType?: string;
  /** The action's wire name. */
  readonly action?: string;
  /** The channel of a message. */
  readonly channel?: string;
  /** The reason of the error, such as "UNKNOWN_ACTION". */
  readonly reason?: string;
  /** Matches dead letters whose `diedAt` is at or after this time. */
  readonly diedSince?: Date;
  /** Matches dead letters whose `diedAt` is before this time. */
  readonly diedBefore?: Date;
}

/** A dead letter that could not be retried or dropped. It remains stored. */
export interface DeadLetterFailure {
  readonly id: string;
  readonly error: CallboardError | undefined;
}

const { method: methods } = DeadLettersService;

/**
 * Manages the dead letters of the client's system. Every method throws a CallboardError if the server rejects the
 * request.
 */
export class DeadLetters {
  readonly #control: Control;

  /** @internal */
  constructor(control: Control) {
    this.#control = control;
  }

  /** Lists the matching dead letters, oldest first, with one request per page. */
  async *list(options: ToolOptions & DeadLetterFilter = {}): AsyncGenerator<DeadLetter, void, undefined> {
    const { timeout: _timeout, signal: _signal, ...filter } = options;
    const selection = selectionOf(filter);
    let pageToken = "";
    do {
      const request = { system: this.#control.system, ...selection, pageToken };
      const page = await this.#control.call(methods.listDeadLetters, request, options);
      for (const { source, target, payload, error, ...letter } of page.letters) {
        yield {
          id: letter.id,
          source: idToAddress(source),
          target: idToAddress(target),
          action: letter.action,
          channel: letter.channel,
          argument: decodeLoosely(payload),
          requestId: letter.requestId,
          error: error && errorFromWire(error),
          attempts: letter.attempts,
          createdAt: new Date(Number(letter.createdAtMs)),
          diedAt: new Date(Number(letter.diedAtMs)),
        };
      }
      pageToken = page.nextPageToken;
    } while (pageToken !== "");
  }

  /**
   * Delivers a dead letter again with its original request id. The dead letter is deleted once the target accepts it.
   */
  async retry(id: string, options?: ToolOptions): Promise<void> {
    await this.#control.call(methods.retryDeadLetter, { id }, options);
  }

  /** Deletes a dead letter. */
  async drop(id: string, options?: ToolOptions): Promise<void> {
    await this.#control.call(methods.dropDeadLetter, { id }, options);
  }

  /**
   * Retries the dead letters that match, oldest first; the filter `{}` matches all. Dead letters are processed in
   * batches, and the timeout applies to each batch.
   */
  async retryAll(filter: DeadLetterFilter, options?: ToolOptions): Promise<{ retried: number; failures: DeadLetterFailure[] }> {
    const request = { system: this.#control.system, ...selectionOf(filter), pageToken: "" };
    const total = { retried: 0, failures: [] as DeadLetterFailure[] };
    do {
      const batch = await this.#control.call(methods.retryDeadLetters, request, options);
      total.retried += batch.retried;
      total.failures.push(...batch.failures.map(readFailure));
      request.pageToken = batch.nextPageToken;
    } while (request.pageToken !== "");
    return total;
  }

  /**
   * Deletes the dead letters that match; the filter `{}` matches all. Dead letters are processed in batches, and the
   * timeout applies to each batch.
   */
  async dropAll(filter: DeadLetterFilter, options?: ToolOptions): Promise<{ dropped: number; failures: DeadLetterFailure[] }> {
    const request = { system: this.#control.system, ...selectionOf(filter), pageToken: "" };
    const total = { dropped: 0, failures: [] as DeadLetterFailure[] };
    do {
      const batch = await this.#control.call(methods.dropDeadLetters, request, options);
      total.dropped += batch.dropped;
      total.failures.push(...batch.failures.map(readFailure));
      request.pageToken = batch.nextPageToken;
    } while (request.pageToken !== "");
    return total;
  }
}

/** @throws TypeError if the filter has an unknown field. Ignoring a misspelt field would select every dead letter. */
function selectionOf(filter: DeadLetterFilter) {
  const { sourceType = "", targetType = "", action = "", channel = "", reason = "", diedSince, diedBefore, ...rest } = filter;
  const [unknown] = Object.keys(rest);
  if (unknown !== undefined) {
    const validFields = "sourceType, targetType, action, channel, reason, diedSince and diedBefore";
    throw new TypeError(`Unknown field "${unknown}" in a dead letter filter. The valid fields are ${validFields}.`);
  }
  const diedSinceMs = BigInt(diedSince === undefined ? 0 : unixMillis(diedSince));
  // Use at least 1, because the node reads 0 as "no limit".
  const diedBeforeMs = BigInt(diedBefore === undefined ? 0 : Math.max(1, unixMillis(diedBefore)));
  return { sourceType, filter: { targetType, action, channel, reason, diedSinceMs, diedBeforeMs } };
}

function readFailure({ id, error }: WireFailure): DeadLetterFailure {
  return { id, error: error && errorFromWire(error) };
}
