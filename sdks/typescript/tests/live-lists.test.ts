/** Lists, searches, lookups and the deletions of logs, on a real node. */
import assert from "node:assert/strict";
import { test } from "node:test";

import type { LogPage } from "@callboard/sdk";
import { defineActor } from "@callboard/sdk";
import { TestKit } from "@callboard/sdk/testing";

import { realNode, until } from "./support/real-node.js";

const LIMIT = { timeout: 120_000 };

type Note = { title: string; body: string; labels: string[] };
const BLANK: Note = { title: "", body: "", labels: [] };

const note = defineActor({
  type: "Note",
  initial: () => BLANK,
  indexes: { text: "title words", byTitle: "title nocase, _created" },
  queries: {
    titled: "SELECT _key, body WHERE title = :title ORDER BY _created",
    search: "SELECT _key, Label.uses AS uses JOIN Label ON labels[] WHERE SEARCH(title, :text)",
  },
  log: { maxEntries: 2 },
  actions: {
    put(ctx, fields: Partial<Note>) {
      ctx.state = { ...BLANK, ...fields };
      ctx.appendLog(ctx.state.title);
    },
    remove: (ctx) => ctx.delete(),
  },
  reads: { bounds: async (ctx) => summary(await ctx.readLog({ deletions: true })) },
});

const label = defineActor({
  type: "Label",
  initial: () => ({ uses: 0 }),
  sources: [{ type: "Note", action: "onNote", key: "labels[]" }],
  actions: { onNote: (ctx) => void (ctx.state.uses += 1) },
});

const { client } = await realNode(note, label);

function summary({ entries, firstPosition, exists }: LogPage): string {
  return `[${entries.map(({ position }) => position).join()}] ${firstPosition} ${exists}`;
}

test("a list is larger than a page", LIMIT, async () => {
  const body = "x".repeat(400_000);
  for (const key of "abcdefghi") {
    await client.ref(note, key).put({ title: "Large", body });
  }
  const parameters = { title: "LARGE" };
  const first = await client.query(note, "titled", parameters, { listSize: 8 });
  assert.deepEqual([first.rows.length, first.nextCursor === null], [8, false]);
  const lists = client.watch(note, "titled", parameters, { listSize: 8 });
  const keys = async () => (await lists.next()).value?.rows.map((row) => row["key"]).join("");
  assert.equal(await keys(), "abcdefgh");
  await client.ref(note, "c").remove();
  assert.equal(await keys(), "abdefghi");
  await lists.return();
});

test("a search looks up the actors of a projection that is keyed by a list", LIMIT, async () => {
  await client.ref(note, "s").put({ title: "Café printer", labels: ["x", "y"] });
  const wanted = JSON.stringify([{ key: "s", uses: [1, 1] }]);
  const search = async () => JSON.stringify((await client.query(note, "search", { text: "cafe pri" })).rows);
  assert.equal(await until(search, (rows) => rows === wanted), wanted);
});

test("a follower of pages learns of deletions", LIMIT, async () => {
  const actor = client.ref(note, "followed");
  const pages = client.followLogPages(actor);
  const next = async () => summary((await pages.next()).value as LogPage);
  assert.equal(await next(), "[] 1 false");
  for (const wanted of ["[1] 1 true", "[2] 1 true"]) {
    await actor.put({});
    assert.equal(await next(), wanted);
  }
  await actor.remove();
  assert.equal(await until(next, (page) => page.endsWith("false")), "[] 3 false");
  await pages.return();
  assert.deepEqual(await client.readLog(actor), { entries: [], more: false });
});

test("a turn reads the bounds of its log, on a node and in the kit", LIMIT, async () => {
  for (const actor of [client.ref(note, "bounds"), TestKit.of(note, "bounds")]) {
    assert.equal(await actor.bounds(), "[] 1 false");
    await Promise.all([actor.put({}), actor.put({}), actor.put({})]);
    assert.equal(await actor.bounds(), "[2,3] 2 true");
    await actor.remove();
    assert.equal(await actor.bounds(), "[] 4 false");
  }
});
