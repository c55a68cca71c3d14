/** Runs the README's host, and relays its model's calls to the parent process. */
import { customProvider } from "ai";

import type { Part } from "./model.js";
import { relayModel } from "./model.js";

let sendPart = (_part: Part): void => {};
const model = relayModel(({ prompt, abortSignal }, send) => {
  sendPart = (part) => (abortSignal?.aborted ? undefined : send(part));
  process.send?.(prompt);
});
globalThis.AI_SDK_DEFAULT_PROVIDER = customProvider({ languageModels: { "openai/gpt-5": model } });
process.on("message", (part: Part) => sendPart(part));
process.on("disconnect", () => process.exit());
await import("../../samples/host.js");
process.send?.("ready");
