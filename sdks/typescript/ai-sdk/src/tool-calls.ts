/** Collects the tool calls of one model call, in a form that the journal can store. */
import { isDeepStrictEqual } from "node:util";

import type { FlexibleSchema, TextStreamPart, ToolSet, UIMessageChunk } from "ai";
import { asSchema, jsonSchema } from "ai";

import { asJson } from "./chunks.js";

/** A valid call that the provider has left to us. */
export interface ToolCall {
  readonly id: string;
  readonly name: string;
  readonly input: unknown;
  /** True if `input` is the model's JSON, because the schema's output is not JSON. */
  readonly needsParsing: boolean;
  /** False if the tool has no `execute`. It is stored, so that a deploy cannot change the run's operations. */
  readonly isExecutable: boolean;
  /** The result of `toolApproval` or `needsApproval`. */
  approval?: { readonly status: "ask" | "approved" | "denied"; readonly reason?: string };
}

export class ToolCalls {
  readonly list: ToolCall[] = [];
  readonly #tools: ToolSet;
  /** The ids in the reply. An approval names an id, so each must be unique even if the provider repeats its own. */
  readonly #used: Set<string>;
  readonly #ids = new Map<string, { readonly id: string; isStreaming: boolean }>();
  readonly #rawInputs = new Map<unknown, unknown>();

  constructor(tools: ToolSet, earlier: readonly UIMessageChunk[]) {
    this.#tools = tools;
    this.#used = new Set(earlier.flatMap((chunk) => ("toolCallId" in chunk ? [chunk.toolCallId] : [])));
  }

  /** Returns the tools for `streamText`, which validates their calls and decides about approvals, but runs nothing. */
  describe(): ToolSet {
    const entries = Object.entries(this.#tools).map(([name, tool]) => [name, { ...tool, execute: undefined, inputSchema: this.#recording(tool.inputSchema) }]);
    return Object.fromEntries(entries) as ToolSet;
  }

  /** Notes a part of the model's stream. Returns it with a unique id, or undefined if it must not reach readers yet. */
  add(part: TextStreamPart<ToolSet>): TextStreamPart<ToolSet> | undefined {
    switch (part.type) {
      case "tool-input-start":
        return part.providerExecuted ? part : { ...part, id: this.#assign(part.id, true) };
      case "tool-input-delta":
        return { ...part, id: this.#ids.get(part.id)?.id ?? part.id };
      case "tool-call": {
        const id = part.providerExecuted ? part.toolCallId : this.#assign(part.toolCallId, false);
        if (!part.providerExecuted && !part.invalid) {
          const needsParsing = this.#rawInputs.has(part.input) && !isDeepStrictEqual(jsonOf(part.input), part.input);
          const input = needsParsing ? this.#rawInputs.get(part.input) : part.input;
          this.list.push({ id, name: part.toolName, input, needsParsing, isExecutable: this.#tools[part.toolName]?.execute !== undefined });
          return { ...part, toolCallId: id, input };
        }
        // Providers reject a history in which an input is not an object.
        return { ...part, toolCallId: id, input: part.invalid && typeof part.input !== "object" ? {} : part.input };
      }
      case "tool-approval-request":
        return this.#setApproval(part.toolCall.toolCallId, { status: "ask", reason: part.reason });
      case "tool-approval-response":
        return this.#setApproval(part.toolCall.toolCallId, { status: part.approved ? "approved" : "denied", reason: part.reason });
      case "tool-output-denied":
        return undefined;
      case "tool-error":
        // The chunk of an invalid call already has its error.
        return part.providerExecuted ? part : undefined;
      default:
        return part;
    }
  }

  #assign(providerId: string, isStreaming: boolean): string {
    const known = this.#ids.get(providerId);
    if (known?.isStreaming && !isStreaming) {
      known.isStreaming = false;
      return known.id;
    }
    let id = providerId;
    for (let number = 2; this.#used.has(id); number += 1) {
      id = `${providerId}_${number}`;
    }
    this.#used.add(id);
    this.#ids.set(providerId, { id, isStreaming });
    return id;
  }

  #setApproval(providerId: string, approval: ToolCall["approval"]): undefined {
    const call = this.list.find(({ id }) => id === this.#ids.get(providerId)?.id);
    if (call !== undefined) {
      call.approval = approval;
    }
    return undefined;
  }

  #recording(inputSchema: FlexibleSchema): FlexibleSchema {
    const schema = asSchema(inputSchema);
    return jsonSchema(() => schema.jsonSchema, {
      validate: async (raw) => {
        const result = (await schema.validate?.(raw)) ?? { success: true, value: raw };
        if (result.success) {
          this.#rawInputs.set(result.value, raw);
        }
        return result;
      },
    });
  }
}

/** Returns undefined for a value that JSON cannot write, such as a `bigint`. */
function jsonOf(value: unknown): unknown {
  try {
    return asJson(value);
  } catch {
    return undefined;
  }
}
