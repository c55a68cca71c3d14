/** Finds the clean-ups that a restart skips or the node refuses. Only the function's source shows which code is a clean-up. */
import type { Frame } from "./call-site.js";
import { callSite } from "./call-site.js";
import type { Code } from "./closures.js";
import { checkSource } from "./source-checks.js";

/** Comments and literals, whose braces do not count. */
const TEXTS = /\/\/.*|\/\*[\s\S]*?\*\/|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'|`(?:\\.|[^`\\])*`/g;
const TOKENS = /\b(?:try|finally)\s*\{|\bcatch\s*(?:\([^)]*\))?\s*\{|[{}]|\.restart\(|\bawait\s+(?!Promise\.)[\w$.]+\(/g;
/** The end of a text that opens a handler's block, or is inside its callback. */
const HANDLER = /\b(?:catch|finally)\b[^;]*$/;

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

/** Returns true if the user's code has called the SDK from a `catch` or `finally` handler. */
export function isInHandler(): boolean {
  const check = (frame: Frame): boolean =>
    checkSource(frame, "handler", ([own = ""], earlier) => endsInHandler([...earlier, own.slice(0, Number(frame.column) - 1)].join("\n")));
  return callSite().frames.some(check);
}

function endsInHandler(source: string): boolean {
  const open: boolean[] = [];
  for (const [, text = "", brace] of `${source.replace(TEXTS, '""')}{`.matchAll(/([^{}]*)([{}])/g)) {
    if (brace === "{") {
      open.push(HANDLER.test(text));
    } else {
      open.pop();
    }
  }
  return open.includes(true);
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
