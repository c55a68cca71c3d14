// Runs Prometheus against one node and one connector process, with the alert rules from monitoring/.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";

import { rulesFile } from "./shipped.js";
import { eventually, type Environment, DIE_WITH_PARENT } from "./fixture.js";

export interface Sample {
  readonly metric: Environment;
  readonly value: readonly [number, string];
}

export interface Prometheus {
  /** Sends a request to the Prometheus HTTP API and returns the `data` field of the response. */
  ask<T>(path: string, parameters?: Environment): Promise<T>;
  query(query: string): Promise<Sample[]>;
  stop(): Promise<void>;
}

export async function startPrometheus(node: string, connector: string): Promise<Prometheus> {
  const folder = mkdtempSync(join(tmpdir(), "callboard-prometheus-"));
  const config = {
    global: { scrape_interval: "2s", evaluation_interval: "2s" },
    rule_files: [rulesFile],
    scrape_configs: [
      { job_name: "callboard", static_configs: [{ targets: [node] }] },
      { job_name: "callboard-connect", static_configs: [{ targets: [connector] }] },
    ],
  };
  writeFileSync(join(folder, "config.yaml"), JSON.stringify(config));
  const words = ["--config.file=config.yaml", "--storage.tsdb.path=data", "--web.listen-address=127.0.0.1:0", "--log.format=json"];
  const command = [...DIE_WITH_PARENT, "prometheus", ...words];
  const server = spawn("setpriv", command, { cwd: folder, stdio: ["ignore", "ignore", "pipe"] });
  const exit = once(server, "exit");
  const address = await new Promise<string>((resolve, reject) => {
    let last = "";
    createInterface(server.stderr)
      .on("line", (line) => {
        const [, bound] = /"address":"(127\.0\.0\.1:[1-9]\d*)"/.exec((last = line)) ?? [];
        if (bound) {
          resolve(bound);
        }
      })
      .on("close", () => reject(new Error(`Prometheus has ended: ${last}`)));
  });
  await eventually(async () => assert.ok((await fetch(`http://${address}/-/ready`)).ok, "Prometheus is ready"));

  const ask = async <T>(path: string, parameters: Environment = {}): Promise<T> => {
    const response = await fetch(`http://${address}/api/v1/${path}?${new URLSearchParams(parameters)}`);
    const body = await response.text();
    assert.ok(response.ok, `${JSON.stringify(parameters)}: ${body}`);
    return (JSON.parse(body) as { data: T }).data;
  };
  return {
    ask,
    query: async (query) => (await ask<{ result: Sample[] }>("query", { query })).result,
    async stop() {
      server.kill("SIGKILL");
      await exit;
      rmSync(folder, { recursive: true });
    },
  };
}
