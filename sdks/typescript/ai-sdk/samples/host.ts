import { defineChat, stepOf } from "@callboard/ai-sdk";
import { serve } from "@callboard/sdk";
import { tool } from "ai";
import { z } from "zod";

import { shop } from "./shop.js";

const inputSchema = z.object({ order: z.string() });
const tools = {
  find: tool({ description: "Finds an order.", inputSchema, execute: ({ order }) => shop.find(order) }),
  refund: tool({
    description: "Refunds an order.",
    inputSchema,
    execute: ({ order }, options) => shop.refund(order, stepOf(options).idempotencyKey),
  }),
};

await serve(
  defineChat({
    name: "Chat",
    agent: () => ({ model: "openai/gpt-5", instructions: "You help a shop's customers.", tools, toolApproval: { refund: "user-approval" } }),
  }),
);
