/** Tests the names of actor kinds. */
import assert from "node:assert/strict";
import { test } from "node:test";

import type { Kind } from "@callboard/sdk";
import { defineActor, to } from "@callboard/sdk";

import { definitionOf } from "#sdk/binding";
import { Kind as WireKind } from "#sdk/gen/callboard/type/v1/type_pb";

const withKind = (kind: Kind) => defineActor({ type: "Seat", kind, actions: { take: () => undefined } });

test('the kind "keyed" is an alias of "unnamed"', () => {
  assert.equal(definitionOf(withKind("keyed")).kind, WireKind.UNNAMED);
  assert.deepEqual(definitionOf(withKind("keyed")), definitionOf(withKind("unnamed")));
  assert.throws(() => to(withKind("keyed")), { reason: "INVALID_ACTOR_KEY" });
});
