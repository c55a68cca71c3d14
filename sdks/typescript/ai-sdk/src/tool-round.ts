/** Runs the tool calls of one round in parallel, each as soon as it is allowed. */
import { createHash } from "node:crypto";

import type { UIMessageChunk } from "ai";

import { decisions, discardEarlyApprovals, signalNamesOf } from "./approvals.js";
import type { Decision } from "./chunks.js";
import type { ToolCall } from "./tool-calls.js";
import type { Round } from "./tool-step.js";
import { runTool } from "./tool-step.js";

/** The ids that fit into the name of an operation. */
const PLAIN_ID = /^[\w.:-]{1,64}$/;

export class ToolRound {
  readonly approvals: Decision[] = [];
  stopped = false;
  readonly #round: Round;

  constructor(round: Round) {
    this.#round = round;
  }

  async run(calls: readonly ToolCall[]): Promise<void> {
    const asked = calls.filter(({ approval }) => approval?.status === "ask");
    const others = calls.filter((call) => !asked.includes(call));
    await Promise.all([...others.map((call) => this.#runUnasked(call)), this.#ask(asked)]);
  }

  #runUnasked(call: ToolCall): Promise<void> {
    const { id, approval } = call;
    if (approval === undefined) {
      return this.#execute(call);
    }
    const approved = approval.status === "approved";
    return this.#apply(call, approved, [
      { type: "tool-approval-request", approvalId: id, toolCallId: id, isAutomatic: true },
      { type: "tool-approval-response", approvalId: id, approved, reason: approval.reason },
    ]);
  }

  async #ask(calls: readonly ToolCall[]): Promise<void> {
    if (calls.length === 0) {
      return;
    }
    const { wf, options } = this.#round;
    const signals = signalNamesOf(wf, options);
    const pending = new Map(calls.map((call) => [call.id, call]));
    const running: Promise<void>[] = [];
    await discardEarlyApprovals(wf.scope("approvals"), signals);
    const requests = calls.map(({ id, approval }) => ({ type: "tool-approval-request", approvalId: id, toolCallId: id, reason: approval?.reason }) as const);
    if (!(await this.#publish("approvals/request", requests))) {
      return;
    }
    for await (const decision of decisions(wf.scope("approvals"), signals, [...pending.keys()], options.approvalTimeout)) {
      const { id, approved, reason } = decision;
      this.approvals.push(decision);
      const task = this.#apply(pending.get(id) as ToolCall, approved, [
        { type: "tool-approval-response", approvalId: id, approved, reason },
        { type: "data-approval", id, data: decision },
      ]);
      // The task may fail while this loop still waits. Its error is raised below.
      task.catch(() => {});
      running.push(task);
      pending.delete(id);
    }
    this.stopped ||= pending.size > 0;
    await Promise.all(running);
  }

  async #apply(call: ToolCall, approved: boolean, chunks: UIMessageChunk[]): Promise<void> {
    const denial: UIMessageChunk[] = approved ? [] : [{ type: "tool-output-denied", toolCallId: call.id }];
    await this.#publish(`decision/${nameOf(call)}`, [...chunks, ...denial]);
    if (approved) {
      await this.#execute(call);
    }
  }

  async #execute(call: ToolCall): Promise<void> {
    if (!call.isExecutable) {
      return;
    }
    const result = await runTool(this.#round, `tool/${nameOf(call)}`, call);
    if (result === null) {
      this.stopped = true;
    } else {
      const { transcript, options } = this.#round;
      await this.#write(`result/${nameOf(call)}`, [transcript.addResult(result, options.showToolErrors === true)]);
    }
  }

  /** Returns false after a stop. */
  #publish(name: string, chunks: readonly UIMessageChunk[]): Promise<boolean> {
    this.#round.transcript.chunks.push(...chunks);
    return this.#write(name, chunks);
  }

  async #write(name: string, chunks: readonly UIMessageChunk[]): Promise<boolean> {
    const isOpen = await this.#round.stream.publish(this.#round.wf, name, chunks);
    this.stopped ||= !isOpen;
    return isOpen;
  }
}

function nameOf({ id }: ToolCall): string {
  return PLAIN_ID.test(id) ? id : createHash("sha256").update(id).digest("hex");
}
