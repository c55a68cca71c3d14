/**
 * Writes a CommonJS build of the SDK to dist/cjs. Runs after the main build, which checks types and writes
 * declarations.
 *
 * Node.js itself never loads this build. package.json resolves `require` to the ES modules too, so that a process has
 * only one copy of each class and `instanceof` works. The CommonJS code is for loaders that cannot require ES modules,
 * such as Jest's. The declarations are for compiler settings that forbid requiring ES modules, such as
 * `"module": "node16"`.
 */
import { copyFileSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";

import { API, ModuleKind, ScriptTarget } from "typescript/sync";

const root = dirname(import.meta.dirname);
const out = join(root, "dist", "cjs");
const compilerOptions = { module: ModuleKind.CommonJS, target: ScriptTarget.ES2024, sourceMap: true };
const compiler = new API();

for (const path of readdirSync(join(root, "src"), { recursive: true }).filter((name) => name.endsWith(".ts"))) {
  const fileName = join(root, "src", path);
  const stem = path.slice(0, -".ts".length);
  const folder = dirname(join(out, path));
  const { outputText, sourceMapText } = compiler.transpileModule(readFileSync(fileName, "utf8"), { fileName, compilerOptions });
  const map = { ...JSON.parse(sourceMapText), sources: [relative(folder, fileName).replaceAll("\\", "/")] };
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(out, `${stem}.js`), outputText);
  writeFileSync(join(out, `${stem}.js.map`), JSON.stringify(map));
  copyFileSync(join(root, "dist", `${stem}.d.ts`), join(out, `${stem}.d.ts`));
}
compiler.close();
// Write this file last: bootstrap.mjs treats it as the marker of a complete build.
writeFileSync(join(out, "package.json"), '{ "type": "commonjs" }\n');
