// Checks that user data is rendered as plain text, regardless of its content and size.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";

import { to } from "@callboard/sdk";
import type { Page } from "playwright-core";

import { Cart, Echo, echoed, Ledger, Note, Wide } from "./actors.js";
import { button, counts, open, panel, picture, rows, sees, story } from "./browser.js";
import { folder, Node, run, siteOf, until } from "./harness.js";

const node = await Node.start();
const site = await siteOf(node);
await node.host([Cart, Echo, Ledger, Note, Wide]);
const client = node.client();

const NASTY = "=1+1 <img src=x onerror=alert(1)> \u001b[31m \u202egpj.exe a/../b?c#d&e%41";
const SHOWN = "=1+1 <img src=x onerror=alert(1)> \\u001b[31m \\u202egpj.exe a/../b?c#d&e%41";

async function staysText(page: Page, ...panels: string[]): Promise<void> {
  for (const name of panels) await sees(panel(page, name), SHOWN);
  assert.equal(await page.locator("img").count(), 0);
  assert.doesNotMatch(`${await page.title()}${await page.locator("body").textContent()}`, /[\u001b\u202e]/);
}

story("HTML, ANSI codes, formulas and bidi marks are shown as text on every page", async (page) => {
  const note = client.ref(Note, NASTY);
  await open(page, site, "channels", { channel: "notes" });
  await panel(page, "Messages").getByText("live", { exact: true }).waitFor();
  await note.write(NASTY);
  await rows(panel(page, "Messages")).getByRole("button").click();
  await staysText(page, "Messages", "Message");

  await open(page, site, "traces", { type: "Note", values: "yes" });
  await panel(page, "Live trace").getByText("live", { exact: true }).waitFor();
  await note.crashLater(NASTY);
  await rows(panel(page, "Live trace"), "failed").getByRole("button").click();
  await staysText(page, "Live trace", "Turn");

  await open(page, site, "dead-letters");
  await rows(panel(page, "Dead letters")).getByRole("button").first().click();
  await staysText(page, "Dead letters", "Letter");

  await client.schedules.create({ call: to(Note, NASTY).write("later"), delay: "20h" }, { name: "<b>=1+1\u202e" });
  await open(page, site, "schedules");
  await staysText(page, "Schedules");

  await open(page, site, "overview");
  await staysText(page, "Alerts");

  await open(page, site, "actors", { type: "Note" });
  await staysText(page, "Actors");
  await rows(panel(page, "Actors")).getByRole("link").click();
  await page.getByLabel("Whole state").check();
  await staysText(page, "Now", "State", "History", "Newest failures");
  await picture(page, "bad-text");

  // An UNAUTHENTICATED error from the actor itself is a call result, and must not open the sign-in page.
  await page.getByRole("link", { name: "Call", exact: true }).click();
  await page.getByLabel("Action").selectOption("refuse");
  await page.getByRole("textbox", { name: "Argument" }).fill(JSON.stringify(NASTY));
  await button(page, "Run").click();
  await sees(panel(page, "Reply"), "NOT_YOU");
  await staysText(page, "Reply", "The same call");
});

story("the playground's call is the same in curl, grpcurl, TypeScript, Python and Java", async (page) => {
  const key = `it's "$HOME" \\ \`id\` \u{1f980}\u{e0041} ${NASTY}`;
  const argument = `{"text": ${JSON.stringify(`${key}\n\\u000a`)}, "big": 9007199254740993, "__proto__": [true, null, -1.5, {}]}`;
  await open(page, site, "playground", { type: "Echo", key });
  await page.getByRole("textbox", { name: "Argument" }).fill(argument);
  await sees(panel(page, "The same call"), "Echo");
  await button(page, "Run").click();
  await sees(panel(page, "Reply"), "heard");
  const [made] = echoed.splice(0);
  assert.deepEqual([made.key, (made.argument as { big: bigint }).big], [key, 9007199254740993n]);

  const snippet = async (language: string): Promise<string> => {
    await button(page, language).click();
    await page.getByRole("button", { name: language, exact: true, pressed: true }).waitFor();
    const text = await panel(page, "The same call").locator("pre").textContent();
    // Point the snippet directly at the node, because the test proxy that serves dist/ does not support gRPC.
    return text!.replaceAll(new URL(site).host, node.address);
  };
  const programs = [
    ["sh", "-c", await snippet("curl")],
    ["sh", "-c", await snippet("grpcurl")],
    ["node", "--input-type=module-typescript", "-e", await snippet("TypeScript")],
    ["python", "-c", await snippet("Python")],
  ];
  for (const [program, ...words] of programs) {
    assert.match(await run(program, ...words), /heard/, words.join(" "));
    assert.deepEqual(echoed.splice(0), [made], words.join(" "));
  }

  // Building the Java SDK would take longer than all of these tests, so only check that Java parses the string
  // literals.
  const [, , written, , json] = (await snippet("Java")).match(/"(?:[^"\\]|\\.)*"/g)!;
  const source = join(folder(), "Strings.java");
  const printed = `System.out.write((${written} + "\\0" + ${json}).getBytes("UTF-8")); System.out.flush();`;
  writeFileSync(source, `class Strings { public static void main(String[] words) throws Exception { ${printed} } }`);
  const [readKey, readJson] = (await run("java", "-Dfile.encoding=UTF-8", "-XX:TieredStopAtLevel=1", source)).split("\0");
  assert.deepEqual([readKey, JSON.parse(readJson)], [key, JSON.parse(argument)]);
  assert.match(readJson, /9007199254740993/);
});

story("the playground reads a stream, and does not send invalid JSON", async (page) => {
  for (const item of ["tea", "jam"]) await client.ref(Cart, "c").add({ item, count: 1 });
  await open(page, site, "playground", { type: "Cart", key: "c", action: "each" });
  await page.getByLabel("Reply mode").selectOption("A stream");
  await sees(panel(page, "The same call"), "x-ndjson");
  await page.getByRole("textbox", { name: "Argument" }).press("Control+Enter");
  await sees(panel(page, "Reply"), "2 messages");
  assert.deepEqual((await panel(page, "Reply").locator("pre").innerText()).split(/\s+/).filter(Boolean).sort(), ['"jam"', '"tea"']);
  await page.getByRole("textbox", { name: "Argument" }).fill("{oops");
  await sees(panel(page, "The same call"), "NO_JSON");
  assert.equal(await button(page, "Run").isDisabled(), true);
});

story("a state of 2 MB is shown in parts, and its one change is found", async (page) => {
  await client.ref(Ledger, "big").fill(20_000);
  await client.ref(Ledger, "big").amend(12_345);
  await open(page, site, "actor", { type: "Ledger", key: "big" });
  await sees(panel(page, "State"), /Revision 2, 2\.\d+ MB/);
  await sees(panel(page, "History").locator(".added"), "amended");
  await sees(panel(page, "History"), '"id": 12345');
  await button(panel(page, "State"), "Next part").click();
  await sees(panel(page, "State"), /Part 2 of \d{3}/);
  assert.ok((await page.locator("main").textContent())!.length < 50_000);
  await picture(page, "big-state");
});

story("a type with 256 actions is paged and filtered", async (page) => {
  await client.ref(Wide, "w").step200();
  await open(page, site, "type", { type: "Wide" });
  const actions = panel(page, "Actions");
  await sees(actions, "256 actions");
  await counts(rows(actions), 25);
  await sees(rows(actions).first(), "step200");
  await actions.getByLabel("Action contains").fill("step256");
  await counts(rows(actions), 1);
  await open(page, site, "playground", { type: "Wide", key: "w" });
  await page.getByRole("combobox", { name: "Action" }).selectOption("step256");
  await button(page, "Run").click();
  await sees(panel(page, "Reply").locator("pre"), "256");
});

story("very many dead letters are read a page at a time", async (page) => {
  const LETTERS = Number(process.env.CALLBOARD_CONSOLE_LETTERS ?? 200);
  const many = node.client("many");
  await node.host([Note], { system: "many" });
  for (let sent = 0; sent < LETTERS; sent += 100) {
    await Promise.all(Array.from({ length: 100 }, (_, at) => many.ref(Note, `n${at}`).crashLater(`letter ${sent + at}`)));
  }
  await until("all are given up", async () => {
    let count = 0;
    for await (const _ of many.deadLetters.list()) count += 1;
    return count >= LETTERS;
  });
  await open(page, site, "dead-letters");
  await page.getByRole("combobox", { name: "System" }).selectOption("many");
  const letters = panel(page, "Dead letters");
  const seen = new Set<string>();
  for (let turned = 0; turned < 3; turned += 1) {
    await until("a new page", async () => {
      const texts = await rows(letters).getByText(/letter \d+/).allTextContents();
      if (texts.length !== 25 || texts.some((text) => seen.has(text))) return false;
      return texts.map((text) => seen.add(text));
    });
    await button(letters, "Next page").click();
  }
  assert.equal(seen.size, 75);
});

story("the newest 200 messages of a busy channel are kept", async (page) => {
  await open(page, site, "channels", { channel: "flood" });
  const messages = panel(page, "Messages");
  await messages.getByText("live", { exact: true }).waitFor();
  for (let round = 0; round < 6; round += 1) {
    await Promise.all(Array.from({ length: 50 }, (_, at) => client.publish("flood", { round, at })));
    await rows(messages, `"round": ${round}`).nth(49).waitFor();
  }
  await page.getByLabel("Message as JSON").fill('"the last word"');
  await button(page, "Publish").click();
  await sees(rows(messages).first(), "the last word");
  await counts(rows(messages), 200);
  await sees(messages, "Only the newest 200 rows are kept.");
});
