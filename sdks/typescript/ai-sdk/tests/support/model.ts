/** The AI SDK's mock model, with calls that a test answers token by token. */
import { EventEmitter, once } from "node:events";

import { MockLanguageModelV4 } from "ai/test";

type CallOptions = Parameters<MockLanguageModelV4["doStream"]>[0];
export type Part = Awaited<ReturnType<MockLanguageModelV4["doStream"]>>["stream"] extends ReadableStream<infer P> ? P : never;

const USAGE = { inputTokens: { total: 10, noCache: 10, cacheRead: 0, cacheWrite: 0 }, outputTokens: { total: 1, text: 1, reasoning: 0 } };

/** A list whose readers wait for its items. */
export class Queue<Item> {
  readonly items: Item[] = [];
  readonly #events = new EventEmitter();
  #taken = 0;

  push(item: Item): void {
    this.items.push(item);
    this.#events.emit("item");
  }

  async next(): Promise<Item> {
    const index = this.#taken++;
    while (index >= this.items.length) {
      await once(this.#events, "item");
    }
    return this.items[index] as Item;
  }
}

/** One call of the model. */
export class ModelCall {
  readonly prompt: CallOptions["prompt"];
  readonly #send: (part: Part) => void;
  #hasText = false;
  #hasTool = false;

  constructor(prompt: CallOptions["prompt"], send: (part: Part) => void) {
    this.prompt = prompt;
    this.#send = send;
  }

  text(...deltas: string[]): this {
    if (!this.#hasText) {
      this.#send({ type: "text-start", id: "t" });
    }
    this.#hasText = true;
    deltas.forEach((delta) => this.#send({ type: "text-delta", id: "t", delta }));
    return this;
  }

  tool(id: string, toolName: string, input: unknown = {}): this {
    this.#hasTool = true;
    this.#send({ type: "tool-input-start", id, toolName });
    this.#send({ type: "tool-input-delta", id, delta: JSON.stringify(input).slice(0, 100) });
    this.#send({ type: "tool-input-end", id });
    this.#send({ type: "tool-call", toolCallId: id, toolName, input: JSON.stringify(input) });
    return this;
  }

  finish(unified: "stop" | "tool-calls" | "length" = this.#hasTool ? "tool-calls" : "stop"): void {
    if (this.#hasText) {
      this.#send({ type: "text-end", id: "t" });
    }
    this.#send({ type: "finish", finishReason: { unified, raw: unified }, usage: USAGE });
  }

  fail(error: unknown): void {
    this.#send({ type: "error", error });
  }

  /** The results of tools in the prompt, by the call's id. */
  get results(): Record<string, unknown> {
    const parts = this.prompt.flatMap((message) => (message.role === "tool" ? message.content : []));
    return Object.fromEntries(parts.map((part) => (part.type === "tool-result" ? [part.toolCallId, Object(part.output).value] : [part.type, part])));
  }
}

/** Returns a model that passes each call to `onCall`. Like `fetch`, its stream fails when the call is aborted. */
export function relayModel(onCall: (options: CallOptions, send: (part: Part) => void) => void): MockLanguageModelV4 {
  return new MockLanguageModelV4({
    doStream: async (options) => ({
      stream: new ReadableStream<Part>({
        start(controller) {
          options.abortSignal?.addEventListener("abort", () => controller.error(options.abortSignal?.reason));
          onCall(options, (part) => {
            controller.enqueue(part);
            if (part.type === "finish") {
              controller.close();
            }
          });
        },
      }),
    }),
  });
}
