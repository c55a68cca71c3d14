/** Tests the agent loop on a real node: steps, streaming, errors and stops. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";

import type { AgentSettings } from "@callboard/ai-sdk";
import { stepOf } from "@callboard/ai-sdk";
import { ActorError, Code, jsonAction } from "@callboard/sdk";
import type { ToolExecutionOptions, UIMessage, UIMessageChunk } from "ai";
import { APICallError, readUIMessageStream, tool } from "ai";
import { convertArrayToReadableStream, MockLanguageModelV4 } from "ai/test";
import { z } from "zod";

import { node, QUESTION, startAgent, textOf, toolStates } from "./support/agent.js";
import { Queue } from "./support/model.js";

const plain = (execute: (input: object, options: ToolExecutionOptions<unknown>) => unknown) => tool({ inputSchema: z.object({}), execute });
const apiError = (statusCode: number) => new APICallError({ message: "The key sk-secret was refused.", url: "", requestBodyValues: {}, statusCode });

async function shown(chunks: readonly UIMessageChunk[]): Promise<UIMessage | undefined> {
  let last: UIMessage | undefined;
  for await (last of readUIMessageStream({ stream: convertArrayToReadableStream([...chunks]), terminateOnError: true }));
  return JSON.parse(JSON.stringify(last)) as UIMessage;
}

test("tools run in parallel as steps, tokens stream at once, and the journal has no prompt", async () => {
  const started = new Queue<() => void>();
  const keys: string[] = [];
  const locate = plain(async (_, options) => {
    keys.push(stepOf(options).idempotencyKey);
    await new Promise<void>((resolve) => started.push(resolve));
    return { at: options.toolCallId, asked: options.messages.length };
  });
  const { run, calls, seen, streamed } = await startAgent({ tools: { locate }, instructions: "Be brief." });
  const first = (await calls.next()).text("Let me");
  assert.equal(textOf(await seen("text-delta")), "Let me");
  first.text(" look.").tool("a", "locate").tool("b", "locate").finish();
  const finishers = [await started.next(), await started.next()];
  assert.deepEqual((await run.status()).waiting.map(({ name }) => name).sort(), ["round-1/tool/a", "round-1/tool/b"]);
  finishers.reverse().forEach((finish) => finish());
  const second = await calls.next();
  assert.deepEqual(second.prompt.map(({ role }) => role), ["system", "user", "assistant", "tool"]);
  assert.deepEqual(second.results, { a: { at: "a", asked: 1 }, b: { at: "b", asked: 1 } });
  second.text("It is ", "here.").finish();

  const { message, ...result } = await run.result();
  assert.deepEqual(result, { text: "It is here.", finishReason: "stop", usage: { inputTokens: 20, outputTokens: 2 }, approvals: [] });
  const { values, status } = await streamed();
  assert.deepEqual([await shown(values), status, values.at(-1)?.type], [message, "ended", "finish"]);
  assert.equal(new Set(keys).size, 2);
  const journal = JSON.stringify(await node.client.readLog({ type: "Agent", key: run.id }, { limit: 1_000 }));
  assert.deepEqual(["Let me look.", QUESTION, "Be brief."].map((text) => journal.includes(text)), [true, false, false]);
});

test("a model call that breaks off is repeated, and its text is replaced", async () => {
  const { run, model, calls, seen, streamed } = await startAgent();
  const first = (await calls.next()).text("Wrong");
  await seen("text-delta");
  first.fail(apiError(529));
  (await calls.next()).text("Right").finish();
  assert.deepEqual([(await run.result()).text, textOf((await streamed()).values)], ["Right", "Right"]);
  assert.equal(model.doStreamCalls[0]?.abortSignal?.aborted, true);
});

test("an error that is not retryable costs one call, and only the host's log has its message", async () => {
  const model = new MockLanguageModelV4({ doStream: () => Promise.reject(apiError(401)) });
  const logged: unknown[] = [];
  const { run, streamed } = await startAgent({ model, logger: { log: (_level, _message, { error }) => logged.push(error) } });
  await assert.rejects(run.result(), { reason: "MODEL_REJECTED", message: "The model call failed with status 401. The host's log has the provider's error." });
  assert.match(logged.join(), /sk-secret/);
  const { status, failure } = await streamed();
  assert.deepEqual([status, failure, model.doStreamCalls.length], ["failed", "The reply failed with MODEL_REJECTED.", 1]);
});

test("a failed run continues after a retry, without repeating its tools", async () => {
  let executions = 0;
  const { run, calls, streamed } = await startAgent({ tools: { count: plain(() => ++executions) }, modelStep: { retry: { attempts: 2, pause: 10 } } });
  (await calls.next()).tool("a", "count").finish();
  for (let failures = 0; failures < 2; failures += 1) {
    (await calls.next()).fail(apiError(503));
    (await calls.next()).fail(apiError(503));
    await assert.rejects(run.result(), { reason: "MODEL_UNAVAILABLE" });
    assert.equal((await streamed()).status, "failed");
    await node.client.invoke({ system: "default", type: "Agent", key: run.id }, jsonAction("retry"), undefined);
  }
  (await calls.next()).text("Done").finish();
  await run.result();
  await node.settle();
  const { values, status } = await streamed();
  assert.deepEqual([textOf(values), status, executions], ["Done", "ended", 1]);
});

test("the model receives the errors of tools, and only a retryable error repeats a tool", async () => {
  const keys: string[] = [];
  const tools = {
    broken: plain((_, options) => {
      keys.push(stepOf(options).idempotencyKey);
      throw new Error("broken tool");
    }),
    busy: plain((_, options) => {
      keys.push(stepOf(options).idempotencyKey);
      throw new ActorError(Code.UNAVAILABLE, "BUSY", "Busy.", { tryAgain: true });
    }),
    strict: tool({ inputSchema: z.object({ id: z.number() }), execute: (): string => assert.fail() }),
  };
  const { run, calls } = await startAgent({ tools, toolSteps: { busy: { retry: { attempts: 2, pause: 10 } } } });
  (await calls.next()).tool("a", "broken").tool("b", "busy").tool("c", "strict", "text").tool("d", "constructor").finish();
  const second = await calls.next();
  second.text("Sorry").finish();
  const { a, b, c, d } = second.results;
  assert.match([a, b, c, d].join("|"), /^broken tool\|Busy.*\|.*Invalid input[^]*\|.*unavailable tool/);
  assert.deepEqual([keys.length, new Set(keys).size], [3, 2]);
  assert.doesNotMatch(JSON.stringify(await run.result()), /broken tool/);
  assert.deepEqual(toolStates(await run.result()), [..."abcd"].map((id) => `${id} output-error`));
});

test("a tool gets its parsed input and context, and can stream progress and shape its output", async () => {
  const book = tool({
    inputSchema: z.object({ day: z.string().transform((text) => new Date(text)) }),
    contextSchema: z.object({ user: z.string() }),
    async *execute({ day }, { context }) {
      yield "working";
      yield `${context.user} ${day.getUTCFullYear()}`;
    },
    toModelOutput: ({ output }) => ({ type: "text", value: `booked: ${output}` }),
  });
  const { calls, streamed } = await startAgent({ tools: { book }, toolsContext: { book: { user: "ann" } } });
  (await calls.next()).tool("a", "book", { day: "2030-01-01" }).finish();
  const second = await calls.next();
  second.finish();
  assert.deepEqual(second.results, { a: "booked: ann 2030" });
  assert.ok((await streamed()).values.some((chunk) => chunk.type === "tool-output-available" && chunk.preliminary && chunk.output === "working"));
});

test("values beyond the limits of a stream or a step repeat nothing", async () => {
  let executions = 0;
  const sized = (bytes: number) =>
    plain(() => {
      executions += 1;
      return "x".repeat(bytes);
    });
  const { run, calls, streamed } = await startAgent({ tools: { large: sized(200_000), huge: sized(2_000_000) } });
  (await calls.next()).tool("a".repeat(300), "large").tool("b", "huge").finish();
  const second = await calls.next();
  const long = "😀".repeat(50_000);
  second.text(long).finish();
  assert.equal(String(second.results["a".repeat(300)]).length, 200_000);
  assert.match(String(second.results["b"]), /limit is 1048576/);
  const { values } = await streamed();
  assert.deepEqual([textOf(values) === long, (await run.result()).text === long, executions], [true, true, 2]);
  assert.ok(values.some((chunk) => chunk.type === "tool-output-available" && "omittedBytes" in Object(chunk.output)));
});

test("the loop ends at the last round, at a tool without execute, and at a response that was cut off", async () => {
  const tools = { echo: plain(() => 1), ask: tool({ inputSchema: z.object({}), outputSchema: z.string() }) };
  const cases = [["echo", 1, "tool-calls", "output-available"], ["ask", 9, "tool-calls", "input-available"], ["echo", 9, "length", "output-error"]] as const;
  for (const [name, maxRounds, finishReason, state] of cases) {
    const { run, calls } = await startAgent({ tools, maxRounds });
    (await calls.next()).tool("a", name).finish(finishReason);
    const result = await run.result();
    assert.deepEqual([result.finishReason, toolStates(result), calls.items.length], [finishReason, [`a ${state}`], 1]);
  }
});

test("a stop aborts a silent model call, and keeps the text so far", async () => {
  const { run, model, calls, seen, stop, streamed } = await startAgent({ tools: { pay: plain(() => assert.fail()) } });
  (await calls.next()).text("So far").tool("a", "pay");
  await seen("tool-input-available");
  await stop();
  const result = await run.result();
  assert.deepEqual([result.text, result.finishReason, toolStates(result)], ["So far", "stopped", ["a output-error"]]);
  assert.deepEqual([model.doStreamCalls.map(({ abortSignal }) => abortSignal?.aborted), (await streamed()).status], [[true], "stopped"]);
});

test("a stop during tools aborts them, and no further model call is made", async () => {
  const started = new Queue<() => void>();
  const waiting = plain(async (_, { abortSignal }) => {
    started.push(() => {});
    await once(abortSignal as AbortSignal, "abort");
    abortSignal?.throwIfAborted();
  });
  const stubborn = plain(() => new Promise((resolve) => started.push(() => resolve("done"))));
  for (const [slow, state] of [[waiting, "a output-error"], [stubborn, "a output-available"]] as const) {
    const { run, calls, stop } = await startAgent({ tools: { slow } });
    (await calls.next()).tool("a", "slow").finish();
    const finish = await started.next();
    await stop();
    finish();
    const result = await run.result();
    assert.deepEqual([result.finishReason, toolStates(result), calls.items.length], ["stopped", [state], 1]);
  }
});

test("a cancellation aborts the model call and fails the stream", async () => {
  const { run, model, calls, seen, streamed } = await startAgent();
  (await calls.next()).text("So far");
  await seen("text-delta");
  await run.cancel();
  const { status, failure } = await streamed();
  assert.deepEqual([status, failure], ["failed", "The reply failed with RUN_CANCELLED."]);
  assert.deepEqual(model.doStreamCalls.map(({ abortSignal }) => abortSignal?.aborted), [true]);
});

test("an unsupported option blocks the run before any model call", async () => {
  for (const name of ["stopWhen", "prepareStep", "output", "onFinish", "experimental_onStepStart"]) {
    const { run, calls } = await startAgent({ [name]: () => {} } as Partial<AgentSettings>);
    await assert.rejects(run.result(), { reason: "RUN_BLOCKED", message: new RegExp(`option "${name}" is not supported`) });
    assert.equal(calls.items.length, 0);
  }
});
