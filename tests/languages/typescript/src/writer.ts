// The types of tests/workflows/README.md for streams, tools and call history.
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";

import type { Client, StreamWriter } from "@callboard/sdk";
import { connect, defineActor, defineStream } from "@callboard/sdk";

export interface Write {
  key: string;
  values: unknown[];
  endless?: boolean;
  throws?: boolean;
}

let client: Client | undefined;

export const tokens = defineStream({ type: "Tokens", retention: "10m" });

export const writer = defineActor({
  type: "Writer",
  callHistory: { maxAge: "1h", payloads: true },
  queries: { all: { sql: "SELECT _key", tool: { description: "Lists the writers." } } },
  perAction: { echo: { tool: { name: "echo", description: "Returns its argument.", key: "echo-{key}" } } },
  actions: {
    write: async (ctx, request: Write) => writeAll(await ctx.writeStream(tokens, request.key), request),
    async follow(_ctx, key: string) {
      const { values, status } = await (client ??= connect()).readStream(tokens, key);
      return { values, status };
    },
    echo: (_ctx, argument: unknown) => argument,
  },
});

export async function writeAll(out: StreamWriter, { key, values, endless, throws }: Write): Promise<{ stopped: boolean }> {
  for (const value of values) {
    await out.write(value);
  }
  if (endless) {
    while (!out.stopped) {
      await out.write(".");
      await setTimeout(10);
    }
  }
  await out.close();
  const marker = join(process.env["SCRIPT_DIRECTORY"] ?? "", `${key}.thrown`);
  if (throws && !existsSync(marker)) {
    writeFileSync(marker, "");
    throw new Error("boom");
  }
  return { stopped: out.stopped };
}
