/**
 * Prepares the SDK for installation by path: installs its dependencies and compiles it, each only if needed.
 *
 * An optional argument selects more work:
 * - "conformance" also compiles the conformance program.
 * - "package" also builds the CommonJS form.
 * - "afresh" deletes dist/ and then does the same as "package".
 *
 * npm runs this script when a project installs the SDK by path. The examples also run it after their own installation,
 * because npm may be configured to skip the scripts of dependencies. Concurrent runs are safe: one holds a lock, and
 * the others wait for it.
 */
import { execFileSync } from "node:child_process";
import { existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

const root = dirname(import.meta.dirname);
const lock = join(root, ".bootstrap.lock");
const LOCK_TIMEOUT_MS = 1_200_000;
const LOCK_POLL_MS = 100;

const npm = process.platform === "win32" ? "npm.cmd" : "npm";
// Send npm's output to standard error, because the calling program may use standard output for data.
const run = (...args) => execFileSync(npm, args, { cwd: root, stdio: ["ignore", 2, 2] });

/** Returns the latest modification time of a file, or of any file below a directory. */
function newest(path) {
  const found = statSync(path);
  return found.isDirectory()
    ? readdirSync(path).reduce((latest, name) => Math.max(latest, newest(join(path, name))), 0)
    : found.mtimeMs;
}

/** Returns true if the output is missing or older than one of its sources. */
function isOld(output, ...sources) {
  const built = join(root, output);
  return !existsSync(built) || statSync(built).mtimeMs < Math.max(...sources.map((path) => newest(join(root, path))));
}

const steps = [
  {
    isDue: () => isOld("node_modules/.package-lock.json", "package-lock.json"),
    // The compiler is a dev dependency, and is needed even if the outer installation omits dev dependencies.
    run: () => run("ci", "--ignore-scripts", "--include=dev"),
  },
  ["afresh", "package"].includes(process.argv[2])
    ? { isDue: () => isOld("dist/cjs/package.json", "src"), run: () => run("run", "--silent", "build:package") }
    : { isDue: () => isOld("dist/index.js", "src"), run: () => run("run", "--silent", "build") },
];
if (process.argv[2] === "afresh") {
  // Keep files from earlier builds out of the package.
  rmSync(join(root, "dist"), { recursive: true, force: true });
}
if (process.argv[2] === "conformance") {
  steps.push({
    isDue: () => isOld("build/conformance/main.js", "conformance", "src"),
    run: () => run("run", "--silent", "build:conformance"),
  });
}

/** Returns true if the process that holds the lock has exited. */
function isAbandoned() {
  try {
    process.kill(Number(readFileSync(lock, "utf8")), 0);
    return false;
  } catch (error) {
    // ENOENT: the lock was just released. ESRCH: its process exited without releasing it.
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

// Take the lock even if no step seems due, as long as another process holds it. That process may still be compiling:
// the file that isDue checks is not the last one that the compiler writes.
if (steps.some((step) => step.isDue()) || existsSync(lock)) {
  takeLock();
  try {
    // Check again, because the previous lock holder may have done the work.
    steps.filter((step) => step.isDue()).forEach((step) => step.run());
  } finally {
    rmSync(lock, { force: true });
  }
}
