// Polling and streaming helpers. Requests stop when their page unmounts, pause while the tab is hidden, and retry after
// a failure.
import type { CallOptions } from "@connectrpc/connect";
import { createContext, untrack } from "svelte";

import type { ListActorTypesResponse } from "../gen/callboard/control/v1/control_pb";
import { type Problem, problemOf } from "./api";
import { session } from "./session.svelte";

const TIMEOUT_MS = 30_000;
const RETRY_MS = 2_000;
/**
 * If a refresh takes this long, the displayed data is marked as stale. Otherwise the user would not notice a hanging
 * node until the request times out.
 */
const LATE_MS = 10_000;
/**
 * The retry delay after a denied request. It is long, because permissions rarely change and the node counts each
 * denial.
 */
const REFUSED_RETRY_MS = 15_000;

const fingerprint = (request: unknown): string | undefined =>
  JSON.stringify(request, (_, value: unknown) => (typeof value === "bigint" ? String(value) : value));

/** These errors are not retried: the query would fail again, possibly after an expensive scan. */
const FINAL = ["INVALID_QUERY", "INVALID_CURSOR", "INDEX_REQUIRED", "SCAN_BUDGET_EXCEEDED"];

const retryMs = (problem: Problem): number => (FINAL.includes(problem.reason) ? 0 : problem.refused ? REFUSED_RETRY_MS : RETRY_MS);

/**
 * Runs `step` repeatedly, waiting for the delay that it returns; 0 stops the loop. Returns a function that cancels the
 * loop.
 */
function repeat(step: (signal: AbortSignal) => Promise<number>): () => void {
  let timer: ReturnType<typeof setTimeout> | undefined;
  // Use a new controller for each step, because listeners would accumulate on a long-lived signal.
  let running: AbortController;
  const run = async (): Promise<void> => {
    const { signal } = (running = new AbortController());
    const pause = await step(signal);
    if (pause && !signal.aborted) timer = setTimeout(run, pause);
  };
  untrack(run);
  return () => {
    running.abort();
    clearTimeout(timer);
  };
}

export interface Polled<T> {
  /** The latest response. It is kept while the next one loads, to avoid flicker. */
  readonly data: T | undefined;
  readonly problem: Problem | undefined;
  /** True until the first response to the current request arrives. */
  readonly loading: boolean;
  refresh(): void;
}

/**
 * Polls the node by passing the value of `request()` to `ask`. Sends the request whenever that value changes, and again
 * `pauseMs` after each response, unless the pause is 0. Sends nothing while the value is undefined. A failed request
 * is sent again unless `retries` is false.
 */
export function poll<R, T>(
  request: () => R | undefined,
  ask: (request: NoInfer<R>, options: CallOptions) => Promise<T>,
  pauseMs: number | ((answer: T) => number) = 0,
  { retries = true }: { retries?: boolean } = {},
): Polled<T> {
  const asked = $derived(fingerprint(request()));
  let last = $state.raw<{ asked?: string; data?: T; at?: number; problem?: Problem }>({});
  let round = $state(0);
  const id = Symbol();
  const markStale = (at?: number): void => session.markStale(id, at);
  // Clear the stale marker when a new result arrives or the page unmounts.
  $effect(() => {
    void last;
    return () => markStale();
  });
  $effect(() => {
    void round;
    const now = asked;
    if (now === undefined) last = {};
    if (now === undefined || !session.visible) return;
    const sent = untrack(request) as R;
    return repeat(async (signal) => {
      const late = setTimeout(() => signal.aborted || markStale(last.at), LATE_MS);
      try {
        const data = await ask(sent, { signal, timeoutMs: TIMEOUT_MS });
        if (signal.aborted) return 0;
        last = { asked: now, data, at: Date.now() };
        session.reachable = true;
        return typeof pauseMs === "number" ? pauseMs : pauseMs(data);
      } catch (thrown) {
        if (signal.aborted) return 0;
        const problem = problemOf(thrown);
        session.reachable = !problem.unreachable;
        // While the node is unreachable, keep the old data and mark it as stale.
        if (problem.unreachable && last.asked === now && last.data) markStale(last.at);
        else last = { asked: now, problem };
        return retries ? retryMs(problem) : 0;
      } finally {
        clearTimeout(late);
      }
    });
  });
  const data = $derived(last.data);
  return {
    get data() {
      return data;
    },
    get problem() {
      return last.problem;
    },
    get loading() {
      return last.asked !== asked;
    },
    refresh: () => (round += 1),
  };
}

export interface Followed {
  readonly live: boolean;
  readonly problem: Problem | undefined;
}

/** Reads a stream for as long as there is a request, and opens it again when it ends. */
export function follow<R, T>(
  request: () => R | undefined,
  open: (request: NoInfer<R>, options: CallOptions) => AsyncIterable<T>,
  take: (message: T) => void,
): Followed {
  const asked = $derived(fingerprint(request()));
  const stream = $state<{ live: boolean; problem: Problem | undefined }>({ live: false, problem: undefined });
  $effect(() => {
    stream.live = false;
    stream.problem = undefined;
    if (asked === undefined || !session.visible) return;
    const sent = untrack(request) as R;
    return repeat(async (signal) => {
      let problem: Problem | undefined;
      try {
        for await (const message of open(sent, { signal })) {
          if (signal.aborted) break;
          stream.live = true;
          stream.problem = undefined;
          take(message);
        }
      } catch (thrown) {
        problem = problemOf(thrown);
      }
      if (signal.aborted) return 0;
      stream.live = false;
      stream.problem = problem;
      return problem ? retryMs(problem) : RETRY_MS / 4;
    });
  });
  return stream;
}

/** A bounded list of the latest stream items, newest first. */
export class Newest<T> {
  static readonly MAX = 200;
  items = $state.raw<{ id: number; item: T }[]>([]);
  #kept: { id: number; item: T }[] = [];
  #count = 0;
  #drawing = false;
  #discarded = false;

  add(item: T): void {
    this.#kept.unshift({ id: (this.#count += 1), item });
    this.#discarded = this.#kept.splice(Newest.MAX).length > 0;
    if (this.#drawing) return;
    // Throttle rendering, because a busy stream delivers items faster than the page can draw them.
    this.#drawing = true;
    setTimeout(() => {
      this.#drawing = false;
      this.items = [...this.#kept];
    }, 150);
  }

  /** A note for the end of the list, once older items have been discarded. */
  get cut(): string | false {
    return this.items.length === Newest.MAX && this.#discarded && `Only the newest ${Newest.MAX} rows are kept.`;
  }

  some(fits: (item: T) => boolean): boolean {
    return this.#kept.some(({ item }) => fits(item));
  }

  clear(): void {
    this.#kept = [];
    this.items = [];
  }
}

/** The progress and result of an operation that the user started. */
export class Operation {
  busy = $state(false);
  resultText = $state("");
  problem = $state.raw<Problem>();
  readonly #after: () => void;

  constructor(after: () => void = () => {}) {
    this.#after = after;
  }

  /** Runs `work`, which returns the message to show to the user. */
  async run(work: (options: CallOptions) => Promise<string>): Promise<void> {
    if (this.busy) return;
    this.busy = true;
    this.forget();
    try {
      this.resultText = await work({ timeoutMs: TIMEOUT_MS });
    } catch (thrown) {
      const problem = problemOf(thrown);
      if (problem.unreachable) problem.message += " The request may have taken effect.";
      this.problem = problem;
    }
    this.busy = false;
    this.#after();
  }

  forget(): void {
    this.resultText = "";
    this.problem = undefined;
  }
}

/** The navigation state of a paginated list. */
export class Pages {
  #trail = $state.raw({ list: "", tokens: [""] });
  readonly #list: () => string;

  /** `list` returns the list's parameters. When they change, navigation restarts at the first page. */
  constructor(list: () => unknown = () => 0) {
    this.#list = () => fingerprint(list()) ?? "";
  }

  get #tokens(): string[] {
    return this.#trail.list === this.#list() ? this.#trail.tokens : [""];
  }

  get token(): string {
    return this.#tokens.at(-1) ?? "";
  }

  get number(): number {
    return this.#tokens.length;
  }

  /** Goes to the page of `token`, or back one page if no token is given. */
  turn(token?: string): void {
    this.#trail = { list: this.#list(), tokens: token ? [...this.#tokens, token] : this.#tokens.slice(0, -1) };
  }

  /** Returns the current page of a list that is fully loaded. */
  of<T>(all: T[], size: number): { rows: T[]; next: string } {
    const from = Number(this.token);
    return { rows: all.slice(from, from + size), next: from + size < all.length ? String(from + size) : "" };
  }
}

/** The types of the chosen system, which most pages need. */
export const [getCatalog, setCatalog] = createContext<Polled<ListActorTypesResponse>>();
