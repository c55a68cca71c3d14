/** A live list that can be extended. Each result comes from one subscription, and so from one snapshot. */
import { type CallboardError, notify } from "./errors.js";
import type * as T from "./types.js";

const PAGE_SIZE_DEFAULT = 100;

/** A page of a JSON query, or the reply of a protobuf query in ProtoJSON, which omits empty fields. */
export interface ListReply {
  readonly rows?: unknown;
  readonly nextCursor?: string | null;
  readonly nextPageToken?: string;
  readonly partial?: boolean;
}

/** Watches the first `listSize` rows. */
type Watch = (listSize: number, onReply: (reply: ListReply) => void, onError: (error: CallboardError) => void) => T.Unsubscribe;

interface Subscription {
  readonly size: number;
  stop: T.Unsubscribe;
}

/** Keeps one subscription, and a second, larger one while the list is being extended. */
export class ListWatcher<Row> {
  readonly #watch: Watch;
  readonly #listener: (list: T.LiveList<Row>) => void;
  readonly #onError: (error: CallboardError) => void;
  readonly #pageSize: number;
  #current: Subscription | undefined;
  #larger: Subscription | undefined;
  /** The latest reply of `#current`, and the reply that the listener has. They differ only while `#isPaused`. */
  #latest: ListReply | undefined;
  #shown: ListReply | undefined;
  /** The value of `#shown` when `#larger` was requested. */
  #shownAtRequest: ListReply | undefined;
  #isPaused = false;
  #error: CallboardError | undefined;

  constructor(watch: Watch, listener: (list: T.LiveList<Row>) => void, onError: (error: CallboardError) => void, pageSize?: number) {
    this.#watch = watch;
    this.#listener = listener;
    this.#onError = onError;
    this.#pageSize = pageSize || PAGE_SIZE_DEFAULT;
    this.#current = this.#subscribe(this.#pageSize);
  }

  loadMore(count: unknown): void {
    if (this.#current === undefined || this.#larger !== undefined || this.#shown === undefined || cursorOf(this.#shown) === null) {
      return;
    }
    // An event handler receives an event instead of a count.
    const added = typeof count === "number" && count >= 1 ? Math.floor(count) : this.#pageSize;
    this.#error = undefined;
    this.#request(this.#current.size + added);
    this.#show();
  }

  unsubscribe(): void {
    this.#current?.stop();
    this.#larger?.stop();
    this.#current = undefined;
    this.#larger = undefined;
  }

  #subscribe(size: number): Subscription {
    const subscription: Subscription = { size, stop: () => {} };
    subscription.stop = this.#watch(size, (reply) => this.#receive(subscription, reply), (error) => this.#fail(subscription, error));
    return subscription;
  }

  #request(size: number): void {
    this.#shownAtRequest = this.#shown;
    this.#larger = this.#subscribe(size);
  }

  #receive(subscription: Subscription, reply: ListReply): void {
    if (subscription === this.#larger) {
      if (this.#shown !== this.#shownAtRequest) {
        // A first result is at least as new as its request, but may be older than a change that was shown after the
        // request. Hold back further changes, so that a second request is certain to succeed them.
        this.#isPaused = true;
        subscription.stop();
        return this.#request(subscription.size);
      }
      this.#current?.stop();
      this.#current = subscription;
      this.#endExtension();
    }
    this.#latest = reply;
    if (!this.#isPaused) {
      this.#show();
    }
  }

  #fail(subscription: Subscription, error: CallboardError): void {
    if (subscription === this.#current || this.#current === undefined) {
      this.unsubscribe();
      return this.#onError(error);
    }
    // The client can refuse a subscription before `#subscribe` has returned it.
    queueMicrotask(() => {
      if (subscription === this.#larger) {
        this.#error = error;
        this.#endExtension();
        this.#show();
      }
    });
  }

  #endExtension(): void {
    this.#larger = undefined;
    this.#isPaused = false;
  }

  #show(): void {
    const reply = this.#latest ?? {};
    const nextCursor = cursorOf(reply);
    const state = { hasMore: nextCursor !== null, loadingMore: this.#larger !== undefined, partial: reply.partial ?? false };
    this.#shown = reply;
    // The listener gets a copy, because it may sort its array in place.
    notify(() => this.#listener({ rows: [...rowsOf(reply)] as Row[], nextCursor, ...state, error: this.#error }));
  }
}

function cursorOf({ nextCursor, nextPageToken }: ListReply): string | null {
  return nextCursor || nextPageToken || null;
}

/** A protobuf reply can give its rows any name. The node fills no other repeated field. */
function rowsOf(reply: ListReply): unknown[] {
  return [reply.rows, ...Object.values(reply)].find((value): value is unknown[] => Array.isArray(value) && value.length > 0) ?? [];
}
