import type { TestContext } from "node:test";

/** Sets environment variables. The test's changes to the environment are undone when it ends. */
export function setVariables(t: TestContext, variables: Record<string, string>): void {
  const before = process.env;
  process.env = { ...before, ...variables };
  t.after(() => void (process.env = before));
}
