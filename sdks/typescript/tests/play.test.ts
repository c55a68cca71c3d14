/** Tests that the test kit replays a recording that the CLI made on a real node. */
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";

import { ActorError, Code, defineActor } from "@callboard/sdk";
import { TestKit } from "@callboard/sdk/testing";
import { PageActor, PageClient } from "./gen/routes_actor.js";
import { callboard, realNode } from "./support/real-node.js";

const folder = mkdtempSync(join(tmpdir(), "callboard-play-"));
after(() => rmSync(folder, { recursive: true }));

/** Defines the actor. With `changed`, each action has a bug. */
function tillOf(changed: boolean) {
  return defineActor({
    type: "Till",
    initial: () => ({ lines: [{ price: 0 }], key: "" }),
    actions: {
      sell(ctx, price: number) {
        const key = `${ctx.self.key}\u2028é`;
        ctx.state = changed ? { key, lines: [{ price: price + 1 }] } : { lines: [{ price }], key };
      },
      refuse() {
        throw new ActorError(Code.FAILED_PRECONDITION, changed ? "LOCKED" : "CLOSED", "Come again.");
      },
      leave: (ctx) => ctx.delete(),
    },
    reads: {
      // This result is correct only on the recorded state.
      price: (ctx) => ({ price: ctx.state.lines[0]?.price, ...(changed && { tax: 1 }) }),
      large: () => "x".repeat(500),
    },
  });
}

class Page extends PageActor {
  initial = () => undefined;
  render = () => ({ contentType: "text/plain" });
}

const till = tillOf(false);
const { server, client } = await realNode(till, Page);

/** Repeats a round of calls until the recorder has one of each, because the recording may start at any call. */
async function record(type: string, round: (() => Promise<unknown>)[]): Promise<string> {
  const file = join(folder, `${type}.jsonl`);
  const limits = ["--count", String(round.length), "--rate", "1000", "--for", "10m", "--value-bytes", "200"];
  const recorder = callboard("--server", server, "trace", type, "--record", file, ...limits);
  recorder.stdout.resume();
  while (recorder.exitCode === null && recorder.signalCode === null) {
    for (const call of round) {
      await call();
    }
  }
  assert.equal(recorder.exitCode, 0);
  return file;
}

const ref = client.ref(till, "t/1");
const refused = (): Promise<void> => assert.rejects(ref.refuse());
const file = await record("Till", [() => ref.sell(5), () => ref.price(), () => ref.large(), refused, () => ref.leave()]);
const lines = readFileSync(file, "utf8").trimEnd().split("\n");

function edited(text: string | Buffer): string {
  const path = join(folder, "edited.jsonl");
  writeFileSync(path, text);
  return path;
}

test("a replay of unchanged code matches and does not affect the kit", async () => {
  const kit = TestKit.of(till, "mine");
  await kit.sell(9);
  assert.deepEqual(await kit.playRecording(file), { played: 4, skipped: 1, differences: [], cutLine: undefined });
  assert.deepEqual([kit.state.lines, kit.revision], [[{ price: 9 }], 1n]);
});

test("differences are reported by line and path", async () => {
  const { differences } = await TestKit.of(tillOf(true)).playRecording(file);
  const at = (action: string) => ({ line: lines.findIndex((line) => line.includes(`"action":"${action}"`)) + 1, key: "t/1", action });
  const expected = [
    { ...at("sell"), what: "state", path: ".lines[0].price", recorded: "5", played: "6" },
    { ...at("price"), what: "reply", path: ".tax", recorded: "nothing", played: "1" },
    { ...at("refuse"), what: "error", path: "", recorded: "CLOSED: Come again.", played: "LOCKED: Come again." },
  ];
  assert.deepEqual(differences, expected.sort((a, b) => a.line - b.line));
});

test("protobuf messages are compared by their fields", async () => {
  const page = new PageClient(client).ref("p");
  const recorded = await record("Page", [() => page.render({})]);
  class Changed extends Page {
    override render = () => ({ contentType: "text/html" });
  }
  assert.deepEqual((await TestKit.of(Page).playRecording(recorded)).differences, []);
  const [one] = (await TestKit.of(Changed).playRecording(recorded)).differences;
  assert.deepEqual([one?.path, one?.recorded, one?.played], [".contentType", '"text/plain"', '"text/html"']);
});

test("editor changes to a recording are tolerated, and a truncated last line is reported", async () => {
  const cut = Buffer.from('{"key":"é').subarray(0, -1);
  const path = edited(Buffer.concat([Buffer.from(`\ufeff${lines.join("\r\n\r\n")}\r\n`), cut]));
  assert.deepEqual(await TestKit.of(till).playRecording(path), { played: 4, skipped: 1, differences: [], cutLine: 10 });
});

test("a turn whose host was lost is not played", async () => {
  const { played, skipped, differences } = await TestKit.of(till).playRecording(edited(lines.join("\n").replace('"CLOSED"', '"HOST_LOST"')));
  assert.deepEqual([played, skipped, differences], [3, 2, []]);
});

test("a file that is not a recording of the type is rejected", async () => {
  const kit = TestKit.of(till);
  await assert.rejects(kit.playRecording(edited([lines[0], "{", lines[1]].join("\n"))), /Line 2 of .*edited.jsonl is not a turn/);
  await assert.rejects(kit.playRecording(edited(`${lines[0]}\n{"kind":"Actor"}`)), /Line 2 of .* not a "Turn"/);
  await assert.rejects(kit.playRecording(edited("")), /has no turn of "Till"/);
  await assert.rejects(TestKit.of(Page).playRecording(file), /has no turn of "Page"/);
});
