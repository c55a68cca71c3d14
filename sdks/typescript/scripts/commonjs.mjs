/**
 * Writes the SDK as CommonJS into dist/cjs, after the build proper has checked it and written its declarations.
 *
 * Node itself never loads this code: package.json gives it the ES modules for `require` too, so that a process has one copy of
 * the classes whose instances the SDK recognises. The code is for loaders that cannot do that, such as Jest's, and the
 * declarations are for compilers that refuse to `require` an ES module, as with `"module": "node16"`.
 */
import { copyFileSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { fileURLToPath } from "node:url";

import ts from "typescript";

const root = dirname(dirname(fileURLToPath(import.meta.url)));
const out = join(root, "dist", "cjs");
const compilerOptions = {
  module: ts.ModuleKind.CommonJS,
  target: ts.ScriptTarget.ES2022,
  esModuleInterop: true,
  sourceMap: true,
};

for (const path of readdirSync(join(root, "src"), { recursive: true }).filter((name) => name.endsWith(".ts"))) {
  const fileName = join(root, "src", path);
  const stem = path.slice(0, -".ts".length);
  const folder = dirname(join(out, path));
  const { outputText, sourceMapText } = ts.transpileModule(readFileSync(fileName, "utf8"), { fileName, compilerOptions });
  const map = { ...JSON.parse(sourceMapText), sources: [relative(folder, fileName).replaceAll("\\", "/")] };
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(out, `${stem}.js`), outputText);
  writeFileSync(join(out, `${stem}.js.map`), JSON.stringify(map));
  copyFileSync(join(root, "dist", `${stem}.d.ts`), join(out, `${stem}.d.ts`));
}
// Last: bootstrap.mjs takes it as the sign that all is there.
writeFileSync(join(out, "package.json"), '{ "type": "commonjs" }\n');
