/** Connects `useChat` to a chat that `defineChat` has defined. This entry point imports only types from other packages. */
import type { Client, StreamEvent } from "@callboard/sdk/browser";
import type { ChatTransport, UIMessage, UIMessageChunk } from "ai";

import type { Approval } from "./chunks.js";
import { FAILURE_PART, OpenParts, STOPPED_TEXT } from "./chunks.js";
import type { Submission } from "./submission.js";

export type { Approval, Decision } from "./chunks.js";

type Transport = ChatTransport<UIMessage>;

/** A transport whose replies continue without the page. Aborting a request, as `useChat`'s own `stop` does, only stops reading. */
export class CallboardChatTransport<Message extends UIMessage = UIMessage> implements ChatTransport<Message> {
  readonly resumeStreamIsReplay = true;
  readonly #client: Client;
  readonly #name: string;
  /** The reply of each chat that this page has not read to its end. It may finish between `loadMessages` and the resumption. */
  readonly #unread = new Map<string, string>();
  /** The error of each loaded chat whose last reply has failed. `useChat` accepts an error only from a stream. */
  readonly #failures = new Map<string, string>();
  /** The ids of each chat's user messages that this page has had. `useChat` drops the later ones before it sends a replacement. */
  readonly #seen = new Map<string, Set<string>>();

  /** @param name The `name` that was passed to `defineChat`. */
  constructor(client: Client, name: string) {
    this.#client = client;
    this.#name = name;
  }

  /** Returns the chat's messages, for the option `messages` of `useChat`. An unfinished reply arrives through `resume`. */
  async loadMessages(chatId: string): Promise<Message[]> {
    const { messages, reply } = await this.#call<{ messages: Message[]; reply: string | null }>(chatId, "load");
    if (reply !== null) {
      this.#unread.set(chatId, reply);
    }
    this.#see(chatId, messages);
    const last = messages.at(-1)?.parts.at(-1);
    this.#failures.delete(chatId);
    if (last?.type === FAILURE_PART && "data" in last) {
      this.#failures.set(chatId, String(last.data));
    }
    return messages;
  }

  /** Sends only the last message, because the chat has the earlier ones. */
  async sendMessages(request: Parameters<Transport["sendMessages"]>[0]): Promise<ReadableStream<UIMessageChunk>> {
    const { chatId, messages, body, trigger, messageId, abortSignal } = request;
    const seen = this.#see(chatId, messages);
    const isRepeated = trigger === "regenerate-message";
    const isReplacement = isRepeated || messageId !== undefined;
    const submission: Submission = { message: messages.at(-1) as UIMessage, body, ...(isReplacement && { seen: [...seen], isRepeated }) };
    return this.#read(chatId, await this.#call<string>(chatId, "send", submission), abortSignal);
  }

  async reconnectToStream({ chatId, abortSignal }: Parameters<Transport["reconnectToStream"]>[0]): Promise<ReadableStream<UIMessageChunk> | null> {
    const reply = (await this.#call<string | null>(chatId, "unfinished")) ?? this.#unread.get(chatId);
    if (reply !== undefined) {
      return this.#read(chatId, reply, abortSignal);
    }
    const errorText = this.#failures.get(chatId);
    return errorText === undefined ? null : streamOf({ type: "error", errorText });
  }

  /** Stops the unfinished reply for all readers, and aborts its model call. The chat keeps the text so far. */
  async stop(chatId: string): Promise<void> {
    await this.#call(chatId, "stop");
  }

  /** Decides about a tool call of the message with the id `messageId`. The decision comes back through the message. */
  respondToApproval(messageId: string, approval: Approval): Promise<void> {
    return this.#client.workflow(`${this.#name}Run`, messageId).signal("approval", approval);
  }

  #see(chatId: string, messages: readonly UIMessage[]): Set<string> {
    const seen = this.#seen.get(chatId) ?? new Set();
    messages.filter(({ role }) => role === "user").forEach(({ id }) => seen.add(id));
    this.#seen.set(chatId, seen);
    return seen;
  }

  #call<Reply>(chatId: string, action: string, argument?: unknown): Promise<Reply> {
    return this.#client.call<Reply>({ type: this.#name, key: chatId }, action, argument);
  }

  #read(chatId: string, reply: string, signal: AbortSignal | undefined): ReadableStream<UIMessageChunk> {
    const translator = new ChunkTranslator();
    let release = (): void => {};
    this.#unread.set(chatId, reply);
    this.#failures.delete(chatId);
    return new ReadableStream({
      start: (controller) => {
        const close = (): void => {
          release();
          controller.close();
        };
        const fail = (error: unknown): void => {
          release();
          controller.error(error);
        };
        const unsubscribe = this.#client.followStream<UIMessageChunk>(
          { type: `${this.#name}Stream`, key: reply },
          ({ events, status, done, failure }) => {
            const chunks = events.flatMap((event) => translator.translate(event));
            [...chunks, ...(done && status !== "ended" ? translator.interrupt(failure) : [])].forEach((chunk) => controller.enqueue(chunk));
            if (done) {
              close();
            }
            if (done && this.#unread.get(chatId) === reply) {
              this.#unread.delete(chatId);
            }
          },
          { onError: fail },
        );
        release = () => {
          unsubscribe();
          signal?.removeEventListener("abort", close);
        };
        signal?.addEventListener("abort", close);
        if (signal?.aborted) {
          close();
        }
      },
      cancel: () => release(),
    });
  }
}

function streamOf(chunk: UIMessageChunk): ReadableStream<UIMessageChunk> {
  return new ReadableStream({
    start(controller) {
      controller.enqueue(chunk);
      controller.close();
    },
  });
}

/** Converts the events of a stream to the chunks that `useChat` expects. */
class ChunkTranslator {
  readonly #open = new OpenParts();
  /** The part of the latest model call. Only that call can be repeated, and the other parts are harmless to repeat. */
  #modelPart: string | undefined;

  translate({ part, values = [], reset }: StreamEvent<UIMessageChunk>): UIMessageChunk[] {
    const isRepeated = part === this.#modelPart;
    // `reset-step` keeps the beginning of its step, so the new attempt must not begin another one.
    const chunks = values.filter(({ type }) => !isRepeated || type !== "start-step");
    if (reset && isRepeated) {
      chunks.unshift({ type: "reset-step" });
    }
    if (values.some(({ type }) => type === "start-step")) {
      this.#modelPart = part;
    }
    chunks.forEach((chunk) => this.#open.add(chunk));
    return chunks;
  }

  /** Ends a reply that was stopped, has expired or has failed. */
  interrupt(failure: string | undefined): UIMessageChunk[] {
    return [...this.#open.endings(failure ?? STOPPED_TEXT), failure === undefined ? { type: "abort" } : { type: "error", errorText: failure }];
  }
}
