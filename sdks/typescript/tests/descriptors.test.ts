/** Tests generated code at run time: edition features and HTTP rules. */
import assert from "node:assert/strict";
import { test } from "node:test";

import { create, createFileRegistry, fromBinary, getOption, toBinary } from "@bufbuild/protobuf";
import { FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";

import { http } from "@callboard/sdk/gen/google/api/annotations_pb.js";

import { descriptorSetOf } from "#sdk/binding";
import { ReadingSchema } from "./gen/explicit_pb.js";
import { Outer_InnerSchema } from "./gen/inherited_pb.js";
import { PageDef } from "./gen/routes_actor.js";

test("presence, packing and enums follow the features of an edition", () => {
  for (const schema of [ReadingSchema, Outer_InnerSchema]) {
    const sent = create(schema, { tracked: 0, untracked: 0, packed: [1, 2], expanded: [1, 2] });
    assert.equal(Buffer.from(toBinary(schema, sent)).toString("hex"), "10002202010228012802");
    const unknown = fromBinary(schema, Buffer.from("30093809", "hex"));
    assert.deepEqual([unknown.open, unknown.closed], [9, 1]);
  }
});

test("the descriptors that a host registers have the HTTP rules", () => {
  const registry = createFileRegistry(fromBinary(FileDescriptorSetSchema, descriptorSetOf([PageDef])));
  const render = registry.getService("matrix.routes.Page")?.methods[0];
  assert.ok(render);
  assert.deepEqual(getOption(render, http).pattern, { case: "post", value: "/v1/pages/{name}:render" });
});
