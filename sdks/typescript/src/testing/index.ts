/** Test kits: `TestNode` runs actors on a real node, and `TestKit` runs one actor in the test's process. */
export { VirtualClock } from "./clock.js";
export type { PendingTimer } from "./named-timers.js";
export type { BroadcastMade, CallMade, DeadLetterMade, Effect, NextMade } from "./outbox.js";
export type { Difference, Played } from "./play.js";
export type { StubCall, Stubs } from "./stubs.js";
export type { KitActions, KitCallOptions, KitOf, StoredState, TestKitOptions } from "./test-kit.js";
export { TestKit } from "./test-kit.js";
export type { TestNodeOptions } from "./test-node.js";
export { TestNode } from "./test-node.js";
