/** Runs the current program again as a worker. Node.js cannot copy a process, and actors cannot be sent to another one. */
import type { ChildProcess } from "node:child_process";
import { fork } from "node:child_process";
import cluster from "node:cluster";
import { isMainThread } from "node:worker_threads";

import { WORKERS_VARIABLE } from "./count.js";
import type { Assignment } from "./messages.js";
import { ASSIGNMENT_VARIABLE } from "./messages.js";

/** Workers would compete for the debugger's port, or wait for a debugger. */
const INSPECT_FLAG = /^--inspect(?:-brk|-wait)?(?:=|$)/;
const EVAL_FLAG = /^(?:-e|-p|-pe|--eval|--print)(?:=|$)/;

/** Read on import, because the program may change its directory before it calls `serve`. */
const START_DIRECTORY = currentDirectory();

/** @throws TypeError if a second run of this program would not lead to the same call of `serve`. */
export function requireRestartable(isFirstHost: boolean): void {
  const obstacle = isFirstHost ? findObstacle() : "this program has already called serve";
  if (obstacle !== undefined) {
    throw new TypeError(
      `The host cannot start workers (the option workers, or ${WORKERS_VARIABLE}), because ${obstacle}. ` +
        "Each worker runs the program's main file up to its first call of serve. Pass workers: 1 to this call.",
    );
  }
}

function findObstacle(): string | undefined {
  if (process.env[ASSIGNMENT_VARIABLE] !== undefined) {
    return "a worker of another host started this process";
  }
  if (!isMainThread) {
    return "serve was called in a worker thread";
  }
  if (cluster.isWorker) {
    return "this process is already a worker of node:cluster";
  }
  if ((process.argv[1] ?? "-") === "-" || process.execArgv.some((flag) => EVAL_FLAG.test(flag))) {
    return "the program was not started from a file";
  }
  return isTestRunner() ? "this process is a test runner" : undefined;
}

/** The runners' environment variables cannot tell, because the programs that a test starts inherit them. */
function isTestRunner(): boolean {
  const { moduleLoadList = [] } = process as { moduleLoadList?: string[] };
  return moduleLoadList.includes("NativeModule test") || "__vitest_worker__" in globalThis || ("describe" in globalThis && "it" in globalThis);
}

/** Starts a worker process with a share of the concurrency limit. */
export function forkWorker(credits: number): ChildProcess {
  const [, program = "", ...args] = process.argv;
  const assignment: Assignment = { supervisorPid: process.pid, program, credits };
  const nodeOptions = process.env["NODE_OPTIONS"]?.split(" ").filter((flag) => !INSPECT_FLAG.test(flag)).join(" ");
  return fork(program, args, {
    cwd: START_DIRECTORY,
    execArgv: process.execArgv.filter((flag) => !INSPECT_FLAG.test(flag)),
    env: { ...process.env, NODE_OPTIONS: nodeOptions, [WORKERS_VARIABLE]: "1", [ASSIGNMENT_VARIABLE]: JSON.stringify(assignment) },
    stdio: ["ignore", "inherit", "inherit", "ipc"],
  });
}

function currentDirectory(): string | undefined {
  try {
    return process.cwd();
  } catch {
    // The directory was deleted.
    return undefined;
  }
}
