/** Tests that JSON values survive a round trip, or are rejected with their path. */
import assert from "node:assert/strict";
import { test } from "node:test";

import { defineActor, exactJson, ExactNumber } from "@callboard/sdk";
import { TestKit } from "@callboard/sdk/testing";

const again = (value: unknown): unknown => exactJson.parse(exactJson.stringify(value) ?? "");

test("ordinary values and numbers of every size round-trip", () => {
  for (const value of [
    { text: "\u{1f600}\ud800", list: [1, null, [], {}], flag: false, ["__proto__x"]: "a\\\"1234567890123456789" },
    [0, -0, 0.1 + 0.2, 1e20, 2 ** 53, -(2 ** 60), Number.MAX_VALUE, 5e-324, Number.MAX_SAFE_INTEGER],
    { huge: 2n ** 64n, less: -(2n ** 53n), text: "12345678901234567890", list: [12345678901234567890n] },
  ]) {
    assert.deepEqual(again(value), value);
  }
  assert.ok(Object.is(again(-0), -0));
  assert.deepEqual(again(Object.assign(Object.create(null) as object, { a: 1, b: undefined })), { a: 1 });
});

test("numbers of other languages keep all digits", () => {
  for (const text of ["12345678901234567890", "0.12345678901234567890", "1234567890123456.78", "1e400", "-1.5E-400"]) {
    assert.equal(exactJson.stringify(exactJson.parse(`{"amount": ${text}}`)), `{"amount":${text}}`);
  }
  const decimal = exactJson.parse("1234567890123456.78") as ExactNumber;
  assert.equal(String(decimal), "1234567890123456.78");
  assert.equal(Number(decimal) + 1, 1234567890123457.8);
  for (const [text, number] of [["1.50", 1.5], ["1E5", 1e5], ["9007199254740992.0", 2 ** 53], ["0.30000000000000004", 0.1 + 0.2]] as const) {
    assert.equal(exactJson.parse(text), number, text);
  }
  assert.throws(() => exactJson.parse("[1, 012345678901234567890]"), SyntaxError);
  assert.throws(() => new ExactNumber("1,5"), /is not a valid JSON number/);
});

class Seat {
  row = 1;
}

const loop: { self?: unknown } = {};
loop.self = loop;
let deep: unknown = 1;
for (let level = 0; level < 5_000; level += 1) {
  deep = [deep];
}

const REFUSED: readonly [unknown, RegExp][] = [
  [new Map(), /is a Map.*Object.fromEntries/],
  [new Set(), /is a Set.*\[\.\.\.set\]/],
  [new Date(0), /is a Date.*toISOString/],
  [new Uint8Array(1), /is a Uint8Array.*base64/],
  [Buffer.from("a"), /is a Uint8Array/],
  [new ArrayBuffer(1), /is a ArrayBuffer|is an ArrayBuffer/],
  [new Seat(), /the class Seat.*plain object/],
  [new Error("no"), /is an Error.*message/],
  [/x/, /is a RegExp/],
  [Promise.resolve(), /is a promise.*await/],
  [Number.NaN, /is NaN/],
  [-Infinity, /is -Infinity/],
  [5n, /the bigint 5n.*use a number/],
  [() => 1, /is a function/],
  [Symbol("s"), /is a symbol/],
  [[1, undefined], /is undefined.*null/],
  [Array(2), /is undefined/],
  [loop, /contains itself/],
  [deep, /nested more than/],
];

test("values that JSON would lose or change are rejected with their path", async () => {
  const shelf = defineActor({
    type: "Shelf",
    initial: () => ({ cart: { items: [{ price: 1 as unknown }] } }),
    actions: {
      keep(ctx, index: number) {
        ctx.state.cart.items[0] = { price: REFUSED[index]?.[0] };
      },
      answer: (_ctx, index: number) => ({ it: REFUSED[index]?.[0] }),
      take: (_ctx, argument: unknown) => argument,
    },
  });
  const kit = TestKit.of(shelf, "s");
  for (const [index, [value, why]] of REFUSED.entries()) {
    await assert.rejects(kit.keep(index), (error: Error) => why.test(error.message) && error.message.includes("state.cart.items[0].price"));
    await assert.rejects(kit.answer(index), (error: Error) => why.test(error.message) && error.message.includes("reply.it"));
    await assert.rejects(kit.take({ "a b": value }), (error: Error) => why.test(error.message) && error.message.includes('argument["a b"]'));
  }
  assert.deepEqual(kit.state, { cart: { items: [{ price: 1 }] } }, "nothing of it was stored");
});
