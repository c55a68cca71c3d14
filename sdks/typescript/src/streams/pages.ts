/** The pages of a resumable stream, and the state that they add up to. The browser client uses this module, so it has no dependencies. */

/** `absent` means that nothing was written yet. Only an `absent` or `open` stream can get more values. */
export type StreamStatus = "absent" | "open" | "ended" | "failed" | "stopped" | "expired";

/** A batch of values that one turn or step wrote, or the `reset` that drops all earlier values of its part. */
export interface StreamEvent<Value = unknown> {
  readonly position: number;
  /** Identifies the turn or the step. */
  readonly part: string;
  readonly values?: readonly Value[];
  readonly reset?: boolean;
}

/** A reply of the action `read`. */
export interface StreamPage<Value = unknown> {
  readonly events: readonly StreamEvent<Value>[];
  readonly position: number;
  readonly more: boolean;
  readonly status: StreamStatus;
  readonly error?: string | null;
}

/** What a reader has of a stream, with all resets applied. */
export interface StreamState<Value = unknown> {
  /** The values, in the order in which they were stored. */
  readonly values: readonly Value[];
  /** The values that are strings, joined part by part, so that parallel writers do not interleave. */
  readonly text: string;
  /** Stays `open` until the reader has all values. */
  readonly status: StreamStatus;
  /** True if this is the reader's last state. */
  readonly done: boolean;
  /** The error with which the writer ended a `failed` stream. */
  readonly failure: string | undefined;
  /** The `after` with which another reader can continue. */
  readonly position: number;
  /** The events since the previous state. */
  readonly events: readonly StreamEvent<Value>[];
}

/** Applies the pages of one reader. */
export class StreamAccumulator<Value> {
  #events: StreamEvent<Value>[] = [];
  /** The text of each part, in the order of the parts' first values. */
  readonly #texts = new Map<string, string>();

  /** Returns the state after this page. Later pages do not change it. */
  apply({ events, position, more, status, error }: StreamPage<Value>): StreamState<Value> {
    if (status === "expired") {
      this.#events = [];
      this.#texts.clear();
    }
    events.forEach((event) => this.#add(event));
    const all = this.#events.slice();
    let values: Value[] | undefined;
    return {
      // A long stream has many pages, and most readers use only the text or the events.
      get values() {
        return (values ??= all.flatMap((event) => event.values ?? []));
      },
      text: [...this.#texts.values()].reduce((text, part) => text + part, ""),
      status: more ? "open" : status,
      done: !more && status !== "absent" && status !== "open",
      failure: more ? undefined : (error ?? undefined),
      position,
      events,
    };
  }

  #add(event: StreamEvent<Value>): void {
    const { part, values = [] } = event;
    if (event.reset) {
      this.#events = this.#events.filter((earlier) => earlier.part !== part);
      this.#texts.delete(part);
    }
    if (values.length > 0) {
      this.#events.push(event);
      this.#texts.set(part, (this.#texts.get(part) ?? "") + values.filter((value) => typeof value === "string").join(""));
    }
  }
}
