/** Examines the user's source at a place, for the facts that the runtime does not show. */
import { readFileSync } from "node:fs";

import type { Frame } from "./call-site.js";

const SITES_MAX = 1_000;

const results = new Map<string, boolean>();

/** Tests the file's lines from a place onwards, and those before it, once for each subject. */
export function checkSource({ file, line, column }: Frame, subject: string | undefined, test: (lines: string[], earlier: string[]) => boolean): boolean {
  const key = `${subject}:${file}:${line}:${column}`;
  if (!results.has(key) && results.size < SITES_MAX) {
    const earlier = readLines(file);
    const lines = earlier.splice(Number(line) - 1);
    results.set(key, test(lines, earlier));
  }
  return results.get(key) === true;
}

/** Returns nothing if the source is not deployed. */
function readLines(file: string): string[] {
  try {
    return readFileSync(file.startsWith("file:") ? new URL(file) : file, "utf8").split("\n");
  } catch {
    return [];
  }
}
