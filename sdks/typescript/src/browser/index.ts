/** The client for web pages: calls, channels, live queries, logs and streams on one WebSocket. It has no dependencies. */
export type { Duration } from "../duration.js";
export { ExactNumber } from "../json/exact-number.js";
export type { StreamEvent, StreamState, StreamStatus } from "../streams/pages.js";
export type { RunStarted, RunStatus, RunUpdate } from "../workflow/run.js";
export { Client, connect } from "./client.js";
export { CallboardError } from "./errors.js";
export type * from "./types.js";
