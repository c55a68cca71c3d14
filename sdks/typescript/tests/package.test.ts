/** Tests the package that `npm pack` builds from a fresh checkout. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

const root = fileURLToPath(new URL("../../", import.meta.url));

test("a package that is made from a fresh checkout has the compiled code in it", async () => {
  const checkout = mkdtempSync(join(tmpdir(), "callboard-pack-"));
  try {
    const files = ["package.json", "package-lock.json", "README.md", "tsconfig.json", "tsconfig.base.json"];
    for (const name of [...files, "src", "scripts"]) {
      cpSync(join(root, name), join(checkout, name), { recursive: true, preserveTimestamps: true });
    }
    symlinkSync(join(root, "node_modules"), join(checkout, "node_modules"));
    const { stdout } = await promisify(execFile)("npm", ["pack", "--json"], { cwd: checkout });
    const [{ files: packed }] = JSON.parse(stdout) as [{ files: { path: string }[] }];
    const paths = packed.map(({ path }) => path);
    for (const path of ["dist/index.js", "dist/index.d.ts", "dist/testing/index.js", "README.md"]) {
      assert.ok(paths.includes(path), `${path} is not among ${paths.length} files`);
    }
  } finally {
    rmSync(checkout, { recursive: true, force: true });
  }
});

test("programs that compile to CommonJS find the types", async () => {
  const program = mkdtempSync(join(tmpdir(), "callboard-commonjs-"));
  try {
    mkdirSync(join(program, "node_modules", "@callboard"), { recursive: true });
    symlinkSync(root, join(program, "node_modules", "@callboard", "sdk"));
    symlinkSync(join(root, "node_modules", "@types"), join(program, "node_modules", "@types"));
    const uses = [
      'import { connect } from "@callboard/sdk";',
      'import { TestKit } from "@callboard/sdk/testing";',
      'import type { Payload } from "@callboard/sdk/gen/callboard/type/v1/type_pb.js";',
      "export const used: [typeof connect, typeof TestKit, Payload?] = [connect, TestKit];",
    ];
    writeFileSync(join(program, "program.ts"), uses.join("\n"));
    const options = ["--strict", "--noEmit", "--target", "es2022", "--module", "commonjs"];
    // TypeScript 5 resolves these imports through "typesVersions", and TypeScript 7 through "exports".
    for (const compiler of ["typescript-5", "typescript"]) {
      const tsc = join(root, "node_modules", compiler, "bin", "tsc");
      await promisify(execFile)(process.execPath, [tsc, ...options, "program.ts"], { cwd: program });
    }
  } finally {
    rmSync(program, { recursive: true, force: true });
  }
});
