/** Runs agents of the Vercel AI SDK as workflows. Web pages import "@callboard/ai-sdk/transport". */
export { endStreamAfter, runAgent } from "./agent.js";
export { agentSignals } from "./approvals.js";
export type { ChatRequest, ChatSpec, ChatTypes } from "./chat.js";
export { defineChat } from "./chat.js";
export type { Approval, Decision } from "./chunks.js";
export type { AgentOptions, AgentResult, AgentSettings, SignalNames, StreamOptions } from "./options.js";
export { stepOf } from "./tool-step.js";
