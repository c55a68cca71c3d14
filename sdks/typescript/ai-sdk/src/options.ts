/** The options and the result of an agent's run. */
import type { CallboardError, Duration, Logger, StepOptions, StreamType, Workflow } from "@callboard/sdk";
import type {
  FinishReason,
  Instructions,
  LanguageModel,
  LanguageModelCallOptions,
  ModelMessage,
  streamText,
  ToolSet,
  UIMessage,
  UIMessageChunk,
} from "ai";

import type { Decision } from "./chunks.js";

/** The handle of a workflow that accepts `agentSignals`. */
export type AgentWorkflow = Workflow<any, any>;

type StepSettings = Omit<StepOptions<never>, "undo">;

/** The options of `streamText` that apply to each model call. */
type ModelSettings<Tools extends ToolSet> = LanguageModelCallOptions &
  Pick<
    Parameters<typeof streamText<Tools>>[0],
    | "activeTools"
    | "allowSystemInMessages"
    | "experimental_download"
    | "experimental_transform"
    | "headers"
    | "providerOptions"
    | "repairToolCall"
    | "telemetry"
    | "toolApproval"
    | "toolChoice"
  >;

/** The model, the tools and the limits of an agent. */
export type AgentSettings<Tools extends ToolSet = ToolSet> = ModelSettings<NoInfer<Tools>> & {
  readonly model: LanguageModel;
  readonly instructions?: Instructions;
  readonly tools?: Tools;
  /** The `context` of each tool, by the tool's name. */
  readonly toolsContext?: { readonly [Name in keyof NoInfer<Tools>]?: unknown };
  /** The number of model calls after which the loop ends. Default 20. */
  readonly maxRounds?: number;
  /** The time after which a request for approval is denied. Default: no limit. */
  readonly approvalTimeout?: Duration;
  /** True lets readers see the messages of the tools' exceptions, which may reveal secrets. The model always sees them. */
  readonly showToolErrors?: boolean;
  /** Receives the errors of the provider. Default: standard error. */
  readonly logger?: Logger;
  /** The retry policy, the timeout and the limit of each model call. */
  readonly modelStep?: StepSettings;
  /** The same for the calls of each tool, by the tool's name. */
  readonly toolSteps?: { readonly [Name in keyof NoInfer<Tools>]?: StepSettings };
};

/** Selects the stream of a reply. */
export interface StreamOptions {
  readonly stream: StreamType<UIMessageChunk>;
  /** The stream's key, which is also the id of the message. Default: the run's id. */
  readonly key?: string;
  /** Returns the text that readers see after a failure. Default: only the reason, because a message may reveal secrets. */
  readonly errorText?: (error: CallboardError) => string;
}

/** The options of `runAgent`. */
export type AgentOptions<Tools extends ToolSet = ToolSet> = AgentSettings<Tools> &
  StreamOptions & {
    /** The conversation so far. Take it from the run's input or from an operation, so that it is the same in a replay. */
    readonly messages: readonly (UIMessage | ModelMessage)[];
    /** False leaves the stream open, for `endStreamAfter`. */
    readonly end?: boolean;
    /** The names of this agent's signals. An agent with a `key` needs them for approvals, and parallel agents need different ones. */
    readonly signals?: SignalNames;
  };

export interface SignalNames {
  readonly approval: string;
  readonly stop: string;
}

/** The result of `runAgent`. It is plain JSON. */
export interface AgentResult {
  /** The text of the last model call. */
  readonly text: string;
  /** The whole reply, with its tool calls and their results. */
  readonly message: UIMessage;
  /** The reason of the last model call, or `stopped` after a stop. */
  readonly finishReason: FinishReason | "stopped";
  /** The tokens of all completed model calls. */
  readonly usage: { readonly inputTokens: number; readonly outputTokens: number };
  /** The outcome of each request for a person's approval. */
  readonly approvals: readonly Decision[];
}

/** The options of `streamText` that would apply to each model call instead of the whole reply, with their alternatives. */
const UNSUPPORTED: readonly (readonly [RegExp, string])[] = [
  [/^stopWhen$/, "Use maxRounds, or a tool without execute, whose call ends the loop."],
  [/^(experimental_)?prepareStep$/, "Call runAgent once for each group of settings."],
  [/^(experimental_)?output$/, "For structured output, pass the schema as the inputSchema of a tool without execute, and read that call's input from the message."],
  [/^(experimental_)?on[A-Z]/, "A callback would run again in each attempt. Use the result of runAgent, or read the stream."],
];

/** Rejects the options that the compiler rejects only in TypeScript, and only in a literal. */
export function checkOptions(options: AgentOptions): void {
  for (const [name, value] of Object.entries(options)) {
    const advice = UNSUPPORTED.find(([pattern]) => pattern.test(name))?.[1];
    if (advice !== undefined && value !== undefined) {
      throw new TypeError(`The option "${name}" is not supported. ${advice}`);
    }
  }
}
