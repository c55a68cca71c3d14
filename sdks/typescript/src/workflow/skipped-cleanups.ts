/** Finds the `finally` block that a restart skips. It never runs, so only the function's source shows it. */
import type { Code } from "./closures.js";

/** Comments and literals, whose braces do not count. */
const TEXTS = /\/\/.*|\/\*[\s\S]*?\*\/|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'|`(?:\\.|[^`\\])*`/g;
const TOKENS = /\b(?:try|finally)\s*\{|\bcatch\s*(?:\([^)]*\))?\s*\{|[{}]|\.restart\(|\bawait\s+(?!Promise\.)[\w$.]+\(/g;

interface Block {
  readonly opener: string;
  /** True if the block, or an earlier part of its `try` statement, has a restart. */
  hasRestart: boolean;
  hasOperation: boolean;
}

const results = new WeakMap<Code, boolean>();

/** Returns true if the function restarts inside a `try` statement whose `finally` block awaits a call. */
export function skipsCleanup(code: Code): boolean {
  const result = results.get(code) ?? search(String(code).replace(TEXTS, '""'));
  results.set(code, result);
  return result;
}

function search(source: string): boolean {
  const open: Block[] = [];
  let previous: Block | undefined;
  for (const [token] of source.matchAll(TOKENS)) {
    if (token === "}") {
      previous = open.pop();
      if (previous?.opener.startsWith("finally") && previous.hasRestart && previous.hasOperation) {
        return true;
      }
    } else if (token.endsWith("{")) {
      open.push({ opener: token, hasRestart: /^(catch|finally)/.test(token) && previous?.hasRestart === true, hasOperation: false });
    } else if (token.endsWith(".restart(")) {
      open.forEach((block) => (block.hasRestart ||= !block.opener.startsWith("finally")));
    } else {
      open.forEach((block) => (block.hasOperation = true));
    }
  }
  return false;
}
