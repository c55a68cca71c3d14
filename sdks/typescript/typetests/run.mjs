/**
 * Compiles the type tests and the generator's golden files with each supported TypeScript version. A line that is
 * marked with `@ts-expect-error` must fail to compile. If it compiles, the test fails.
 */
import { spawnSync } from "node:child_process";
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

const here = import.meta.dirname;
const golden = join(here, "..", "..", "..", "sdk-gen", "tests", "golden", "typescript");
const unpacked = join(here, "golden");

/** Copies the golden files, without their snapshot headers, to where the compiler finds them. */
function unpack() {
  rmSync(unpacked, { recursive: true, force: true });
  for (const name of readdirSync(golden)) {
    const text = readFileSync(join(golden, name), "utf8").replace(/^---\n[^]*?\n---\n/, "");
    const path = join(unpacked, name.replace(/\.ts\.snap$/, "").replaceAll(".", "/") + ".ts");
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, text);
  }
}

/** Runs one compiler on the tests. */
function compile(compiler) {
  const tsc = join(here, "..", "node_modules", compiler, "bin", "tsc");
  const run = (...args) => spawnSync(process.execPath, [tsc, ...args], { encoding: "utf8" });
  const { status, stdout, stderr } = run("-p", here);
  const version = run("--version").stdout.trim().replace("Version ", "");
  console.log(`${status === 0 ? "ok    " : "FAILED"} type tests with TypeScript ${version}`);
  if (status !== 0) {
    console.log(stdout + stderr);
  }
  return status === 0;
}

unpack();
const passed = ["typescript-5", "typescript"].map(compile);
process.exitCode = passed.every(Boolean) ? 0 : 1;
