/** A program with workers. Its arguments are the options of `serve` as JSON, and the name of a variation. */
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, writeSync } from "node:fs";
import { createServer } from "node:net";
import type { AddressInfo } from "node:net";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";

import type { ServeOptions } from "@callboard/sdk";
import { defineActor, serve } from "@callboard/sdk";

const [, program = "", options = "{}", variation] = process.argv;
const print = (value: unknown): number => writeSync(1, `${JSON.stringify(value)}\n`);

const job = defineActor({
  type: "Job",
  initial: () => ({}),
  actions: {
    async waitForFile(ctx, path: string) {
      print(process.pid);
      while (!existsSync(path)) {
        await setTimeout(10);
      }
      return ctx.attempt;
    },
    block() {
      print(process.pid);
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 600_000);
    },
    runProgram: () => void execFileSync(process.execPath, [program, options], { stdio: "pipe" }),
  },
});

if (variation === "listen first") {
  const server = createServer().listen(Number(process.env["JOB_PORT"] ?? 0), "127.0.0.1");
  await once(server, "listening");
  process.env["JOB_PORT"] = String((server.address() as AddressInfo).port);
} else if (variation === "serve first") {
  await serve({ actors: [job], workers: 1 });
}

const host = await serve({ actors: [job], ...(JSON.parse(options) as ServeOptions) });
print(host.health());
for await (const command of createInterface(process.stdin)) {
  if (command === "stop") {
    await host.stop({ permanent: true });
  }
  print(host.health());
}
