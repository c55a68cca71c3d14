/**
 * Makes the SDK usable where it is linked from by path: installs its dependencies and compiles it, each only if needed. With the
 * argument "conformance" it compiles the conformance program too, with "package" the CommonJS form too, by the faster compiler,
 * and with "afresh" the same anew.
 * npm runs it for whoever installs the SDK by path; examples do it after their own installation as well, because npm may run no
 * scripts of others. Several may run at a time: one works, the others wait for it.
 */
import { execFileSync } from "node:child_process";
import { existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

const root = dirname(dirname(fileURLToPath(import.meta.url)));
const lock = join(root, ".bootstrap.lock");
const LOCK_TIMEOUT_MS = 1_200_000;
const LOCK_POLL_MS = 100;

const npm = process.platform === "win32" ? "npm.cmd" : "npm";
// What npm prints belongs to people: standard output may be somebody's data.
const run = (...args) => execFileSync(npm, args, { cwd: root, stdio: ["ignore", 2, 2] });

/** When a file, or anything below a folder, was last changed. */
function newest(path) {
  const found = statSync(path);
  return found.isDirectory()
    ? readdirSync(path).reduce((latest, name) => Math.max(latest, newest(join(path, name))), 0)
    : found.mtimeMs;
}

/** True unless the output is younger than all of its sources. */
function isOld(output, ...sources) {
  const built = join(root, output);
  return !existsSync(built) || statSync(built).mtimeMs < Math.max(...sources.map((path) => newest(join(root, path))));
}

const steps = [
  {
    isDue: () => isOld("node_modules/.package-lock.json", "package-lock.json"),
    // The compiler is needed also where the installation that runs this one leaves out what is for development.
    run: () => run("ci", "--ignore-scripts", "--include=dev"),
  },
  ["afresh", "package"].includes(process.argv[2])
    ? { isDue: () => isOld("dist/cjs/package.json", "src"), run: () => run("run", "--silent", "build:package") }
    : { isDue: () => isOld("dist/index.js", "src"), run: () => run("run", "--silent", "build") },
];
if (process.argv[2] === "afresh") {
  // What is left of an older version does not belong into a package.
  rmSync(join(root, "dist"), { recursive: true, force: true });
}
if (process.argv[2] === "conformance") {
  steps.push({
    isDue: () => isOld("build/conformance/main.js", "conformance", "src"),
    run: () => run("run", "--silent", "build:conformance"),
  });
}

/** True if the process that holds the lock is gone. */
function isAbandoned() {
  try {
    process.kill(Number(readFileSync(lock, "utf8")), 0);
    return false;
  } catch (error) {
    // ENOENT: released just now. ESRCH: its process ended without doing so.
    return error.code === "ESRCH";
  }
}

function takeLock() {
  const end = Date.now() + LOCK_TIMEOUT_MS;
  for (;;) {
    try {
      return writeFileSync(lock, String(process.pid), { flag: "wx" });
    } catch (error) {
      if (error.code !== "EEXIST" || Date.now() > end) {
        throw error;
      }
    }
    if (isAbandoned()) {
      rmSync(lock, { force: true });
    } else {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, LOCK_POLL_MS);
    }
  }
}

// The compiler writes the file that counts before it has written all: nothing is due then, and the lock is still held.
if (steps.some((step) => step.isDue()) || existsSync(lock)) {
  takeLock();
  try {
    // Asked again: whoever held the lock may have done it.
    steps.filter((step) => step.isDue()).forEach((step) => step.run());
  } finally {
    rmSync(lock, { force: true });
  }
}
