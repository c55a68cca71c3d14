/** Resolves the setting `workers` to a number of processes. */
import { readFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { inspect } from "node:util";

import { variable } from "../../environment.js";

export const WORKERS_VARIABLE = "CALLBOARD_HOST_WORKERS";
/** The most worker processes of one host. */
const WORKERS_MAX = 256;

/**
 * Returns the number of workers that the option or the variable asks for.
 *
 * @throws TypeError if the value is invalid.
 */
export function workerCount(option: number | "auto" | undefined): number {
  const text = variable(WORKERS_VARIABLE) ?? "1";
  const value = option ?? (/^\+?\d+$/.test(text) ? Number(text) : text.toLowerCase());
  if (value === "auto") {
    return Math.min(availableParallelism(), cgroupCores(), WORKERS_MAX);
  }
  if (typeof value !== "number" || !Number.isInteger(value) || value < 1 || value > WORKERS_MAX) {
    const [setting, given] = option === undefined ? [WORKERS_VARIABLE, JSON.stringify(text)] : ["workers", inspect(option)];
    throw new TypeError(`${setting} must be a whole number from 1 to ${WORKERS_MAX}, or "auto", not ${given}.`);
  }
  return value;
}

/**
 * Returns the lowest CPU quota of this process's cgroup and its ancestors, rounded up, or Infinity if there is none.
 * `availableParallelism` rounds a quota down, and ignores a quota of less than one core.
 */
export function cgroupCores(root = ""): number {
  let cores = Infinity;
  for (const [, controllers, path = ""] of read(`${root}/proc/self/cgroup`).matchAll(/^\d+:(|[^:]*\bcpu\b[^:]*):(.*)$/gm)) {
    for (const parts = path.split("/"); parts.length > 0; parts.pop()) {
      const folder = `${root}/sys/fs/cgroup/${controllers}${parts.join("/")}`;
      const [quota, period] =
        controllers === "" ? read(`${folder}/cpu.max`).split(" ") : [read(`${folder}/cpu.cfs_quota_us`), read(`${folder}/cpu.cfs_period_us`)];
      const share = Number(quota) / Number(period);
      cores = share > 0 ? Math.min(cores, Math.ceil(share)) : cores;
    }
  }
  return cores;
}

function read(path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return "";
  }
}
