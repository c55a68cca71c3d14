/** Starts the example as the README does, and runs each of its `callboard` commands. */
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { promisify } from "node:util";

test("the README's commands print what it shows", async (context) => {
  const example = spawn("node", ["build/dev/main.js"], { env: { ...process.env, PORT: "0" }, stdio: ["ignore", "pipe", "inherit"] });
  const exited = once(example, "exit");
  context.after(() => (example.kill(), exited));
  let exports = "";
  for await (exports of createInterface(example.stdout)) {
    if (exports.startsWith("export ")) break;
  }
  assert.match(exports, /^export /);

  const steps = [...readFileSync("README.md", "utf8").matchAll(/```sh\n(callboard [^`]+)```\n\n```\w*\n([^`]+)```/g)];
  assert.ok(steps.length > 0);
  for (const [, command, output] of steps) {
    const { stdout } = await promisify(execFile)("sh", ["-ec", `unset CALLBOARD_CONTEXT; ${exports}; ${command}`]);
    assert.equal(stdout, output, command);
  }
});
