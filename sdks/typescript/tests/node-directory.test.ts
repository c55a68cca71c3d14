import assert from "node:assert/strict";
import { test } from "node:test";

import { NodeDirectory } from "#sdk/host/node-directory";

const node = (nodeId: number, address: string): { nodeId: bigint; address: string } => ({
  nodeId: BigInt(nodeId),
  address,
});
const CLUSTER = [node(1, "a:1"), node(2, "b:1"), node(3, "c:1")];

function wanted(directory: NodeDirectory): string[] {
  return [...directory.wanted()].sort();
}

test("a host connects to the configured nodes and to those that they advertise", () => {
  const directory = new NodeDirectory(["a:1", "x:1"], true);
  assert.deepEqual(wanted(directory), ["a:1", "x:1"]);
  assert.equal(directory.welcomed("a:1", 1n, CLUSTER), true);
  assert.deepEqual(wanted(directory), ["a:1", "b:1", "c:1", "x:1"]);
});

test("a sidecar host connects only to the configured node", () => {
  const directory = new NodeDirectory(["a:1"], false);
  directory.welcomed("a:1", 1n, CLUSTER);
  directory.topology(9n, CLUSTER);
  assert.deepEqual(wanted(directory), ["a:1"]);
});

test("a node has one session, and its other addresses are tried when that session is lost", () => {
  const directory = new NodeDirectory(["public:1"], true);
  directory.welcomed("public:1", 1n, CLUSTER);
  assert.deepEqual(wanted(directory), ["b:1", "c:1", "public:1"]);
  assert.equal(directory.welcomed("a:1", 1n, CLUSTER), false);
  directory.closed("public:1");
  assert.deepEqual(wanted(directory), ["b:1", "c:1", "public:1"], "the name that worked is tried first");
  directory.failed("public:1");
  assert.deepEqual(wanted(directory), ["a:1", "b:1", "c:1", "public:1"]);
  assert.equal(directory.welcomed("a:1", 1n, CLUSTER), true);
  assert.deepEqual(wanted(directory), ["a:1", "b:1", "c:1"]);
});

test("when another node takes over an address, the old node is reached at its own address", () => {
  const directory = new NodeDirectory(["balancer:1"], true);
  directory.welcomed("balancer:1", 2n, CLUSTER);
  directory.welcomed("a:1", 1n, CLUSTER);
  assert.deepEqual(wanted(directory), ["a:1", "balancer:1", "c:1"]);
  directory.closed("balancer:1");
  assert.equal(directory.welcomed("balancer:1", 1n, CLUSTER), false);
  assert.deepEqual(wanted(directory), ["a:1", "b:1", "c:1"]);
});

test("a Topology replaces what was known, an older one and an old Welcome do not", () => {
  const directory = new NodeDirectory(["a:1"], true);
  directory.welcomed("a:1", 1n, CLUSTER);
  directory.topology(7n, [node(1, "a:1"), node(3, "c:2")]);
  assert.deepEqual(wanted(directory), ["a:1", "c:2"]);
  directory.topology(6n, CLUSTER);
  directory.welcomed("c:2", 3n, CLUSTER);
  assert.deepEqual(wanted(directory), ["a:1", "c:2"]);
  directory.topology(8n, CLUSTER);
  assert.deepEqual(wanted(directory), ["a:1", "b:1", "c:2"], "a session that works is not given up for a new name");
});

test("a host that lost every node uses the membership from the first one that responds", () => {
  const directory = new NodeDirectory(["a:1"], true);
  directory.welcomed("a:1", 1n, CLUSTER);
  directory.topology(40n, CLUSTER);
  directory.closed("a:1");
  assert.deepEqual(wanted(directory), ["a:1", "b:1", "c:1"]);
  directory.welcomed("a:1", 1n, [node(1, "a:1")]);
  assert.deepEqual(wanted(directory), ["a:1"]);
  directory.topology(2n, [node(1, "a:1"), node(2, "d:1")]);
  assert.deepEqual(wanted(directory), ["a:1", "d:1"]);
});

test("a list without nodes and nodes without an address change nothing", () => {
  const directory = new NodeDirectory(["a:1"], true);
  directory.welcomed("a:1", 1n, [node(2, ""), node(3, "c:1")]);
  directory.topology(3n, []);
  assert.deepEqual(wanted(directory), ["a:1", "c:1"]);
});
