// The workflow of tests/workflows/README.md, which interprets its input as a program.
import { randomFillSync } from "node:crypto";
import { appendFileSync, existsSync } from "node:fs";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";

import type { Call, HostedWorkflow, Limit, StepContext, Workflow } from "@callboard/sdk";
import { ActorError, Code, defineWorkflow, isCallboardError, jsonAction, to } from "@callboard/sdk";

import type { Write } from "./writer.js";
import { tokens, writeAll } from "./writer.js";

interface Body {
  write?: Write;
  checkpoint?: unknown;
  counts?: boolean;
  exit?: number;
  ms?: number;
  decline?: number;
  until?: string;
  hang?: boolean;
  throws?: number;
  fail?: string;
  nested?: boolean;
  lossy?: boolean;
  bytes?: number;
  unencodable?: boolean;
  value?: unknown;
}

type ScriptLimit = Limit & { period_ms?: number };
type Program = Instruction[];
type Instruction = { name: string } & (
  | ({ op: "step"; attempts?: number; pause_ms?: number; timeout_ms?: number; limit?: ScriptLimit; undo?: Body; argument?: unknown; observe?: boolean } & Body)
  | { op: "sleep"; ms: number; until_ms?: number }
  | { op: "now" | "throw" | "sender" | "release" }
  | { op: "status"; value: unknown }
  | { op: "end_stream"; key: string; error?: string }
  | { op: "signal"; timeout_ms?: number }
  | { op: "call" | "tell"; type: string; key: string; action: string; argument: unknown; undo?: string }
  | { op: "child"; id?: string; do: Program }
  | { op: "all" | "first"; branches: Program[] }
  | { op: "race"; branches: Record<string, Program> }
  | { op: "limit"; limit: ScriptLimit }
  | { op: "patched"; new: Program; old: Program }
  | { op: "version"; programs: Record<string, Program> }
  | { op: "scope" | "shielded" | "catch" | "catch_own" | "note" | "finally" | "restart"; do: Program }
  | { op: "repeat"; times: number; do: Program }
  | { op: "fail"; reason: string }
);

/** The prefix of names, and the state that all branches of one execution share. */
interface Scope {
  readonly prefix: string;
  /** It is a function, because a step that captured the id itself would get a warning. */
  readonly execution: () => string;
  readonly notes: unknown[];
}

class Declined extends ActorError {
  readonly amount: number;

  constructor(amount: number) {
    super(Code.FAILED_PRECONDITION, "DECLINED", "The step was declined.");
    this.amount = amount;
  }
}

const directory = process.env["SCRIPT_DIRECTORY"] ?? "";

export const script: HostedWorkflow = defineWorkflow({
  name: "Script",
  tool: { description: "Runs a program." },
  run: (wf, program: Program) => {
    const id = randomFillSync(Buffer.alloc(8)).toString("hex");
    return runProgram(wf, { prefix: "", execution: () => id, notes: [] }, program);
  },
});

async function runProgram(wf: Workflow, scope: Scope, program: Program): Promise<unknown[]> {
  const results: unknown[] = [];
  for (const instruction of program) {
    results.push((await runInstruction(wf, scope, instruction)) ?? null);
  }
  return results;
}

async function runInstruction(wf: Workflow, scope: Scope, it: Instruction): Promise<unknown> {
  const { name } = it;
  const { prefix, execution, notes } = scope;
  const line = { run: wf.id, name: prefix + name, execution };
  switch (it.op) {
    case "step": {
      const { undo, limit } = it;
      const seen = notes.length;
      return wf.step(name, (step) => runBody(wf, it, step, { ...line, seen, event: "step", value: null, checkpoint: step.checkpoint ?? null }), {
        args: (it.observe ? [notes] : "argument" in it ? [it.argument] : []) as unknown[],
        retry: { attempts: it.attempts ?? 0, pause: it.pause_ms ?? 0 },
        timeout: it.timeout_ms ?? 0,
        ...(limit && { limit: limitOf(limit) }),
        ...(undo && { undo: (value: unknown, step: StepContext) => runBody(wf, undo, step, { ...line, seen, event: "undo", value: value ?? null, step_key: step.stepKey }) }),
      });
    }
    case "sleep":
      return it.until_ms === undefined ? wf.sleep(name, it.ms) : wf.sleepUntil(name, new Date(it.until_ms));
    case "now":
      return (await wf.now(name)).getTime();
    case "signal":
      return it.timeout_ms === undefined ? wf.signal(name) : ((await wf.signal(name, { timeout: it.timeout_ms })) ?? { value: "timeout" }).value;
    case "sender": {
      const { value = null, sender = "" } = await wf.signalWithSender(name);
      return { value, sender };
    }
    case "end_stream":
      return wf.endStream(name, tokens, it.key, it.error === undefined ? {} : { error: it.error });
    case "call":
    case "tell": {
      const { type, undo } = it;
      const callOf = (action: string): Call => to({ type, actions: { call: jsonAction<unknown, unknown>(action) } }, it.key).call(it.argument);
      return wf[it.op](name, callOf(it.action), undo === undefined ? {} : { undo: () => (undo ? callOf(undo) : undefined) });
    }
    case "child":
      return wf.child(name, script, it.do, it.id ? { id: it.id } : {});
    case "all":
      return Promise.all(it.branches.map((branch) => runProgram(wf, scope, branch)));
    case "first":
      return Promise.race(it.branches.map(async (branch, index) => ({ index, value: await runProgram(wf, scope, branch) })));
    case "note": {
      const value = await runProgram(wf, scope, it.do);
      notes.push([line.name, value]);
      append({ ...line, event: "note", value });
      return value;
    }
    case "finally":
      try {
        return await runProgram(wf, scope, it.do);
      } finally {
        append({ ...line, event: "left", value: null });
      }
    case "release":
      return wf.release(name);
    case "status":
      return wf.setStatus(it.value ?? undefined);
    case "catch_own":
      return runProgram(wf, scope, it.do).catch((error: unknown) => (error instanceof Declined ? { declined: error.amount } : Promise.reject(error)));
    case "race": {
      const branches = Object.entries(it.branches).map(([key, program]) => [key, (inner: Workflow) => runProgram(inner, { ...scope, prefix: `${line.name}/${key}/` }, program)]);
      return wf.race(name, Object.fromEntries(branches));
    }
    case "limit":
      return wf.limit(name, limitOf(it.limit));
    case "patched":
      return runProgram(wf, scope, (await wf.patched(name)) ? it.new : it.old);
    case "version":
      return runProgram(wf, scope, it.programs[process.env["CALLBOARD_HOST_VERSION"] ?? ""] as Program);
    case "scope":
      return runProgram(wf.scope(name), { ...scope, prefix: `${line.name}/` }, it.do);
    case "shielded":
      return runProgram(wf.shielded(), scope, it.do);
    case "repeat": {
      let last: unknown;
      for (let round = 0; round < it.times; round += 1) {
        last = await runInstruction(wf, scope, { op: "scope", name: `${name}-${round}`, do: it.do });
      }
      return last;
    }
    case "catch":
      return runProgram(wf, scope, it.do).catch((error: unknown) => ({ caught: isCallboardError(error) ? error.reason : "OTHER" }));
    case "restart":
      return wf.restart(it.do);
    case "fail":
      throw new ActorError(Code.ABORTED, it.reason, "The program failed.");
    case "throw":
      throw new Error("boom");
  }
}

function limitOf({ period_ms: period = 0, ...limit }: ScriptLimit): Limit {
  return { ...limit, period };
}

function append(line: object): void {
  appendFileSync(join(directory, "events"), `${JSON.stringify(line, (_, value: unknown) => (typeof value === "function" ? value() : value))}\n`);
}

async function runBody(wf: Workflow, body: Body, step: StepContext, line: { event: string } & Record<string, unknown>): Promise<unknown> {
  const record = (event: string): void => append({ ...line, event, attempt: step.attempt, key: step.idempotencyKey });
  record(line.event);
  if (body.write) await writeAll(await step.writeStream(tokens, body.write.key), body.write);
  step.heartbeat(body.checkpoint);
  for (let item = 1; body.counts && step.attempt === 1; item++) {
    step.heartbeat(item);
    if (step.signal.aborted) break;
    record("counted");
    await setTimeout(10);
  }
  if (step.attempt <= (body.exit ?? 0)) process.kill(process.pid, "SIGKILL");
  if (body.ms !== undefined) {
    await setTimeout(body.ms);
    record(line.event === "step" ? "ended" : "undone");
  }
  while (body.until !== undefined && !existsSync(join(directory, body.until))) {
    await setTimeout(10, undefined, { signal: step.signal }).catch((error: unknown) => {
      record("aborted");
      throw error;
    });
  }
  if (body.hang) await setTimeout(3_600_000);
  if (step.attempt <= (body.throws ?? 0)) throw new Error("boom");
  if (body.fail) throw new ActorError(Code.ABORTED, body.fail, "The step failed.");
  if (body.decline !== undefined) throw new Declined(body.decline);
  if (body.nested) await wf.sleep("nested", 1);
  if (body.lossy) body.lossy = false;
  if (body.bytes !== undefined) return "x".repeat(body.bytes);
  return body.unencodable ? new WeakMap() : (body.value ?? null);
}
