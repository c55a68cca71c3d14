/** Tests how a host tells whether a turn has changed the state. */
import assert from "node:assert/strict";
import { test } from "node:test";

import type { BytesValue } from "@bufbuild/protobuf/wkt";
import { BytesValueSchema, DescriptorProtoSchema } from "@bufbuild/protobuf/wkt";

import { payload } from "#sdk/codec";
import { stateFormat } from "#sdk/state";

test("a JSON state is written if its value differs, and not if only its format does", () => {
  const format = stateFormat({});
  const spellings = [
    ["1", "1.0", "1e0", "10E-1", " 1", "1\n"], ["10", "1e1", "1.0e+1"], ["1.5", "1.50"], ["0", "0.0"], ["-0", "-0.0"],
    ["1e+21", "1e21"], ["9007199254740992"], ["9007199254740993"], ["true"], ["[]", "[ ]"], ["[0]"], ['"1"'], ['"1.0"'],
    ['"é/"', '"\\u00e9/"', '"é\\/"'], ['"\\u001f"', '"\\u001F"'], ['"\\n"', '"\\u000a"'], ['{"2":1,"1":2}', '{"2": 1,"1":2}'],
  ];
  for (const wrap of [(text: string) => text, (text: string) => `{"a":[${text}],"b":2}`]) {
    const read = (text = "") => format.read(payload("application/json", "", Buffer.from(wrap(text))));
    for (const stored of spellings.flat()) {
      for (const now of spellings) {
        assert.equal(format.write(read(now[0]).value, read(stored)) === undefined, now.includes(stored), `${stored} to ${now[0]}`);
      }
    }
  }
});

test("changing a bytes field in place changes the new state, and not the stored one", () => {
  const format = stateFormat({ state: BytesValueSchema });
  for (const data of [Buffer.of(10, 1, 5), Uint8Array.of(10, 1, 5)]) {
    const before = format.read(payload("application/protobuf", "", data));
    (before.value as BytesValue).value[0] = 6;
    assert.deepEqual(format.write(before.value, before)?.payload?.data, Uint8Array.of(10, 1, 6));
    assert.equal(data[2], 5);
  }
});

test("a protobuf state that is nested too deeply to be read is refused", () => {
  const format = stateFormat({ state: DescriptorProtoSchema });
  const deep = Array.from({ length: 100 }).reduce((inner) => ({ nestedType: [inner] }), {});
  assert.throws(() => format.write(deep, format.read(payload("application/protobuf", "", new Uint8Array()))), /recursion depth/);
});
