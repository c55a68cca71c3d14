/** Defines the types behind `CallboardChatTransport`: an actor with a chat's messages, and a run and a stream for each reply. */
import type { AnyActor, Ctx, Duration, HostedWorkflow, StreamType } from "@callboard/sdk";
import { ActorError, Code, defineActor, defineStream, defineWorkflow, isCallboardError, jsonAction, to, toRun } from "@callboard/sdk";
import type { ToolSet, UIMessage, UIMessageChunk } from "ai";

import { endStreamAfter, failureText, runRounds } from "./agent.js";
import { agentSignals } from "./approvals.js";
import type { AgentOptions, AgentResult, AgentSettings, AgentWorkflow, StreamOptions } from "./options.js";
import { bytesOf, fitting } from "./sizes.js";
import { messagesBefore, submissionOf } from "./submission.js";
import { publicMessageOf, Transcript } from "./transcript.js";

/** The input of a reply's run. */
export interface ChatRequest {
  readonly chatId: string;
  /** The principal that sent the last message, or null if authentication is off. */
  readonly principal: string | null;
  readonly messages: readonly UIMessage[];
  /** The option `body` of `sendMessage` or `regenerate`. It comes from the page, so validate it. */
  readonly body?: unknown;
}

/** The argument of `defineChat`. */
export interface ChatSpec<Tools extends ToolSet> extends Pick<StreamOptions, "errorText"> {
  /** The name of the actor type. The workflow is `NAMERun`, and the stream type is `NAMEStream`. */
  readonly name: string;
  /** Returns the agent for one reply. It runs in the workflow, and may use `wf` for operations of its own. */
  readonly agent: (request: ChatRequest, wf: AgentWorkflow) => AgentSettings<Tools> | Promise<AgentSettings<Tools>>;
  /** How long a finished run is kept. Default 30 days. The chat keeps its messages. */
  readonly retention?: Duration;
}

/** The types of a chat, in the form that `serve` takes. */
export interface ChatTypes {
  readonly actors: readonly [AnyActor];
  readonly workflows: readonly [HostedWorkflow<ChatRequest, Omit<AgentResult, "message" | "text">>];
  readonly streams: readonly [StreamType<UIMessageChunk>];
}

/** The fields of a `UIMessage` that the actor reads. The full type is too deep for the compiler's check of JSON states. */
interface StoredMessage {
  readonly id: string;
  readonly role: string;
  readonly parts: readonly { readonly type: string }[];
}

interface ChatState {
  /** An unfinished reply has no parts yet. */
  messages: StoredMessage[];
  /** The id of the unfinished reply's message, run and stream. */
  reply: string | null;
}

/** The size of the messages up to which a chat accepts another one. A call's limit is 1 MiB, which includes the next reply. */
const HISTORY_BYTES_MAX = 512 * 1_024;
const STORED_BYTES_MAX = 1_000 * 1_024;
const SAVE = jsonAction<UIMessage, void>("save");
/** Lets an operator retry the run without force, because the new reply replaces the saved failure. */
const REPEATABLE = { metadata: { "workflow-repeatable": "true" } };
const POLL_MIN_MS = 50;
const POLL_MAX_MS = 2_000;
const FIND = jsonAction<string, UIMessage | null>("find");
const STOP = jsonAction("stop");

/** Defines a chat: `await serve(defineChat({ name: "Chat", agent: () => ({ model, tools }) }))`. */
export function defineChat<Tools extends ToolSet>({ name, agent, retention, errorText }: ChatSpec<Tools>): ChatTypes {
  const stream = defineStream<UIMessageChunk>({ type: `${name}Stream` });
  const workflow: ChatTypes["workflows"][0] = defineWorkflow({
    name: `${name}Run`,
    signals: agentSignals,
    retention,
    run: (wf, input: ChatRequest) =>
      endStreamAfter(wf, { stream, errorText }, async () => {
        const { save } = to({ type: name, actions: { save: SAVE } }, input.chatId);
        const transcript = new Transcript();
        const bytesMax = STORED_BYTES_MAX - bytesOf(input.messages);
        try {
          const request = { ...input, messages: await withStoppedReplies(wf, name, workflow, input) };
          const options = { ...(await agent(request, wf)), messages: request.messages, stream };
          const { message, text: _, ...result } = await runRounds(wf, options as unknown as AgentOptions, transcript);
          await wf.call("save", save(fitting(message, bytesMax)));
          return result;
        } catch (error) {
          if (isCallboardError(error)) {
            transcript.fail(failureText(error, errorText));
            // A run that is retried and fails later needs a new operation, because the journal already has the first.
            const operation = `give-up-${transcript.chunks.length}`;
            await wf.shielded().call(operation, save(fitting(await transcript.message(wf.id), bytesMax)), REPEATABLE);
          }
          throw error;
        }
      }),
  });
  return { actors: [chatActor(name, workflow, stream)], workflows: [workflow], streams: [stream] };
}

/**
 * Returns the messages, after waiting for the replies that were unfinished when the last one arrived. Without their tool
 * calls, the model would make them again.
 */
async function withStoppedReplies(wf: AgentWorkflow, type: string, workflow: HostedWorkflow, { chatId, messages }: ChatRequest): Promise<UIMessage[]> {
  const { find } = to({ type, actions: { find: FIND } }, chatId);
  const complete = async (message: UIMessage, index: number): Promise<UIMessage> => {
    if (hasParts(message)) {
      return message;
    }
    const scope = wf.scope(`earlier-${index}`);
    await waitForEnd(scope, workflow, message.id);
    return (await scope.call("find", find(message.id))) ?? message;
  };
  return (await Promise.all(messages.map(complete))).filter(hasParts);
}

/** Polls, because a workflow cannot call `result`, and a terminated run would send no message. */
async function waitForEnd(wf: AgentWorkflow, workflow: HostedWorkflow, id: string): Promise<void> {
  for (let count = 0; ; count += 1) {
    const { status } = await wf.call(`status-${count}`, toRun(workflow, id).status()).catch((error: unknown) => {
      // The run was deleted, or has yet to start and will find its stream stopped.
      if (isCallboardError(error) && error.reason === "UNKNOWN_RUN") {
        return { status: "unknown" };
      }
      throw error;
    });
    if (status === "blocked") {
      const message = `The run ${id} of an earlier reply is blocked, so its tool calls are unknown. Repair or terminate that run.`;
      throw new ActorError(Code.FAILED_PRECONDITION, "EARLIER_REPLY_BLOCKED", message);
    }
    if (status !== "running" && status !== "compensating") {
      return;
    }
    await wf.sleep(`pause-${count}`, Math.min(POLL_MIN_MS * (count + 1), POLL_MAX_MS));
  }
}

function chatActor(type: string, workflow: HostedWorkflow<ChatRequest>, stream: StreamType): AnyActor {
  const stop = async (ctx: Ctx<ChatState>): Promise<void> => {
    const { reply } = ctx.state;
    if (reply === null) {
      return;
    }
    await ctx.invoke({ system: "", type: stream.type, key: reply }, STOP, undefined);
    // A run that waits for an approval does not write, and so would not notice that its stream is stopped.
    const { target, action } = toRun(workflow, reply).signal("stop");
    await ctx.invoke(target, action, undefined).catch((error: unknown) => {
      const reason = isCallboardError(error) ? error.reason : "";
      if (reason === "RUN_FINISHED") {
        ctx.state.reply = null;
      } else if (reason !== "UNKNOWN_RUN") {
        throw error;
      }
    });
  };
  const actor = defineActor({
    type,
    initial: (): ChatState => ({ messages: [], reply: null }),
    perAction: { save: { internal: true }, find: { internal: true } },
    actions: {
      stop,
      /** Adds a message, or replaces the one with its id and drops all later ones. Returns the id of the reply. */
      async send(ctx, argument: unknown) {
        const submission = submissionOf(argument);
        const { message, body } = submission;
        const bytes = bytesOf([message]) + bytesOf(body);
        if (bytes > HISTORY_BYTES_MAX) {
          const text = `The message is too large: it has ${bytes} bytes, and the limit is ${HISTORY_BYTES_MAX}. Shorten it, or attach files by URL.`;
          throw new ActorError(Code.INVALID_ARGUMENT, "MESSAGE_TOO_LARGE", text);
        }
        const messages = [...messagesBefore(ctx.state.messages as UIMessage[], submission), message];
        if (bytesOf(messages) + bytesOf(body) > HISTORY_BYTES_MAX) {
          throw new ActorError(Code.FAILED_PRECONDITION, "CHAT_FULL", `The messages would exceed ${HISTORY_BYTES_MAX} bytes. Send a smaller message, or start a new chat.`);
        }
        await stop(ctx);
        // A counter would repeat the ids of runs that outlive a deleted chat.
        const reply = `${ctx.self.key}:${crypto.randomUUID().replaceAll("-", "").slice(0, 16)}`;
        ctx.state = { messages: [...messages, { id: reply, role: "assistant", parts: [] }], reply };
        const request = { chatId: ctx.self.key, principal: ctx.principal ?? null, messages, ...(body !== undefined && { body }) };
        ctx.tell(toRun(workflow, reply).start(request));
        return reply;
      },
      save({ state }, message: StoredMessage) {
        // The chat may have grown since the run has fitted its reply.
        const reply = fitting(message as UIMessage, STORED_BYTES_MAX - bytesOf(state.messages.filter(({ id }) => id !== message.id)));
        // Later runs would wait again for a reply without parts, so drop it.
        state.messages = state.messages.flatMap((stored) => (stored.id !== message.id ? [stored] : hasParts(reply) ? [reply] : []));
        state.reply = state.reply === message.id ? null : state.reply;
      },
      find: ({ state }, id: string) => state.messages.find((message) => message.id === id) ?? null,
    },
    reads: {
      load: ({ state }) => ({ messages: (state.messages.filter(hasParts) as UIMessage[]).map(publicMessageOf) as StoredMessage[], reply: state.reply }),
      unfinished: ({ state }) => state.reply,
    },
  });
  return actor;
}

function hasParts({ parts }: StoredMessage): boolean {
  return parts.length > 0;
}
