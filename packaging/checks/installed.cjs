/**
 * Checks the SDK that is installed in the current directory. The argument is the path of the repository, whose root and SDK
 * package.json files must agree.
 */
const assert = require("node:assert/strict");
const { existsSync, readdirSync, readFileSync } = require("node:fs");
const { dirname, join, resolve } = require("node:path");

const repository = process.argv[2];
const installed = dirname(require.resolve("@callboard/sdk/package.json"));
const json = (...path) => JSON.parse(readFileSync(join(...path), "utf8"));

assert.deepEqual(readFileSync(join(installed, "LICENSE")), readFileSync(join(repository, "LICENSE")));

const maps = readdirSync(installed, { recursive: true }).filter((path) => path.endsWith(".js.map"));
assert.ok(maps.some((path) => path.endsWith("dist/index.js.map")));
assert.ok(maps.some((path) => path.endsWith("dist/cjs/index.js.map")));
for (const map of maps) {
  for (const source of json(installed, map).sources) {
    assert.ok(existsSync(resolve(installed, dirname(map), source)), `${map} names ${source}, which does not exist`);
  }
}

const own = json(repository, "sdks/typescript/package.json");
const root = JSON.parse(JSON.stringify(json(repository, "package.json")).replaceAll("./sdks/typescript/", "./"));
for (const key of ["name", "version", "engines", "main", "types", "typesVersions", "exports", "dependencies", "peerDependencies"]) {
  assert.deepEqual(root[key], own[key], `${key} differs between package.json and sdks/typescript/package.json`);
}

import("@callboard/sdk").then(({ ActorError }) => {
  assert.equal(require("@callboard/sdk").ActorError, ActorError, "import and require give two copies of the SDK");
});
