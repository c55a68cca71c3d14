/** Computes the hash from which a node learns of a deploy without a version. */
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";

import type { HostedWorkflow } from "./definition.js";

const DIGITS = 16;

/** Hashes the workflow functions and the entry file. Returns undefined without workflows. */
export function buildLabel(workflows: readonly HostedWorkflow[] = []): string | undefined {
  if (workflows.length === 0) {
    return undefined;
  }
  const hash = createHash("sha256").update(workflows.map(({ run }) => String(run)).join("\n"));
  try {
    hash.update(readFileSync(process.argv[1] ?? ""));
  } catch {
    // A serverless runtime may have no entry file.
  }
  return hash.digest("hex").slice(0, DIGITS);
}
