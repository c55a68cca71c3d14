/**
 * The data that a supervisor and its workers exchange. Messages have the field `callboard`, because the program and its
 * loaders may use the IPC channel too.
 */
import { fromBinary, toBinary } from "@bufbuild/protobuf";

import { errorFromWire, errorToWire, isCallboardError, messageOf } from "../../errors.js";
import { CallErrorSchema } from "../../gen/callboard/type/v1/type_pb.js";
import type { HostHealth } from "../connection-manager.js";

/** The internal variable with a worker's `Assignment`. Subprocesses inherit it, which prevents nested supervisors. */
export const ASSIGNMENT_VARIABLE = "CALLBOARD_INTERNAL_WORKER";

/** How long after its drain timeout a worker is killed. It needs this time to close its sessions. */
export const EXIT_GRACE_MS = 2_000;

/** Tells a process that it is a worker. */
export interface Assignment {
  readonly supervisorPid: number;
  /** The path of the main module. */
  readonly program: string;
  /** The worker's share of the concurrency limit. */
  readonly credits: number;
  /** Set by the worker, so that its subprocesses do not take the assignment for their own. */
  readonly workerPid?: number;
}

/** A message to a worker. */
export interface StopCommand {
  readonly callboard: "stop";
  readonly permanent: boolean;
}

/** A message to the supervisor. */
export type Report = { readonly callboard: "health"; readonly health: HostHealth } | FailureReport;

interface FailureReport {
  readonly callboard: "failure";
  readonly message: string;
  /** The encoded `CallError` in base64, if the error is a `CallboardError`. */
  readonly callError?: string;
}

/** Describes the error that ends a worker. */
export function failureReport(error: unknown): FailureReport {
  const encoded = isCallboardError(error) ? toBinary(CallErrorSchema, errorToWire(error, false)) : undefined;
  return { callboard: "failure", message: messageOf(error), ...(encoded && { callError: Buffer.from(encoded).toString("base64") }) };
}

/** Rebuilds the error that ended a worker. */
export function reportedError({ message, callError }: FailureReport): Error {
  return callError === undefined ? new Error(message) : errorFromWire(fromBinary(CallErrorSchema, Buffer.from(callError, "base64")));
}
