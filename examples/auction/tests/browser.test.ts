/**
 * Tests the auction in Chromium against a node that requires tokens. Each user's requests are sent from the page with
 * that user's token.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { after, test, type TestContext } from "node:test";

import { connect, to } from "@callboard/sdk";
import { chromium, type Page } from "playwright-core";

import { bank } from "../src/bank.js";
import { Lot } from "../src/lot.js";
import { startStack } from "../src/stack.js";

const HOUR_MS = 3_600_000;

const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM ?? execFileSync("which", ["chromium"], { encoding: "utf8" }).trim(),
  args: ["--disable-quic", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
});
const stack = await startStack(0);
after(async () => {
  await browser.close();
  await stack.stop();
});

const lot = (key: string) => stack.seller.ref(Lot, key);
const openLot = (key: string, durationMs = HOUR_MS, extensionMs = 0) => lot(key).open({ title: key, durationMs, extensionMs });

/** A user with a separate browser context. */
class User {
  private constructor(
    readonly page: Page,
    private readonly token: string,
  ) {}

  static async signIn(context: TestContext, name: string, lotKey: string): Promise<User> {
    const page = await browser.newPage();
    const errors: Error[] = [];
    page.setDefaultTimeout(60_000);
    page.on("pageerror", (error) => errors.push(error));
    context.after(async () => {
      await page.close();
      assert.deepEqual(errors, []);
    });
    await page.goto(`${stack.site}/?lot=${lotKey}`);
    await page.getByLabel("Name").fill(name);
    const [issued] = await Promise.all([page.waitForResponse(/\/token\?/), page.getByRole("button", { name: "Sign in" }).click()]);
    const user = new User(page, (await issued.json()).token);
    await user.sees(/Not open yet|Closes at/);
    return user;
  }

  sees(text: string | RegExp): Promise<void> {
    return this.page.getByText(text).waitFor();
  }

  async bid(amount: number): Promise<void> {
    await this.page.getByLabel("Amount").fill(String(amount));
    await this.page.getByRole("button", { name: "Bid" }).click();
  }

  /**
   * Sends a request to the node from the page, as the user could from the developer tools. The returned text includes
   * the headers.
   */
  fetch(path: string, body?: unknown, headers: Record<string, string> = {}): Promise<{ status: number; text: string }> {
    const init = {
      headers: { authorization: `Bearer ${this.token}`, ...headers },
      ...(body === undefined ? {} : { method: "POST", body: JSON.stringify(body) }),
    };
    return this.page.evaluate(
      async ({ url, init }) => {
        const response = await fetch(url, init);
        const lines: string[] = [];
        response.headers.forEach((value, name) => lines.push(`${name}: ${value}`));
        // Do not read the body of an accepted subscription, because it never ends.
        const body = lines.join().includes("event-stream") ? "" : await response.text();
        return { status: response.status, text: [...lines, body].join("\n") };
      },
      { url: stack.node + path, init },
    );
  }

  async isRefused(path: string, body?: unknown, headers?: Record<string, string>): Promise<void> {
    const { status, text } = await this.fetch(path, body, headers);
    assert.equal(status, 403, `${path}: ${text}`);
    assert.match(text, /PERMISSION_DENIED/);
  }

  /** Calls one of Callboard's own services over gRPC-Web, and returns the gRPC status code. */
  grpcWeb(method: string, message: number[]): Promise<number> {
    return this.page.evaluate(
      async ({ url, token, message }) => {
        const headers = { authorization: `Bearer ${token}`, "content-type": "application/grpc-web+proto" };
        const response = await fetch(url, { method: "POST", headers, body: new Uint8Array([0, 0, 0, 0, message.length, ...message]) });
        return Number(response.headers.get("grpc-status") ?? /grpc-status: ?(\d+)/.exec(await response.text())?.[1]);
      },
      { url: `${stack.node}/${method}`, token: this.token, message },
    );
  }
}

/** Encodes a protobuf field of less than 128 bytes: a number, a string or a message. */
function field(number: number, value: number | string | number[]): number[] {
  if (typeof value === "number") {
    return [number << 3, value];
  }
  const bytes = typeof value === "string" ? [...Buffer.from(value)] : value;
  return [(number << 3) | 2, bytes.length, ...bytes];
}

test("bidders bid, and see each other's bids and their own wallet change", async (context) => {
  await openLot("vase");
  const [ann, bob] = [await User.signIn(context, "ann", "vase"), await User.signIn(context, "bob", "vase")];
  await ann.bid(100);
  await bob.sees("100 by ann");
  await ann.sees("balance 1000, held 100");
  await bob.bid(100);
  await bob.sees("Bid more than 100.");
  await bob.bid(1_001);
  await bob.sees("You can bid at most 1000.");
  await bob.bid(150);
  await ann.sees("150 by bob");
  await ann.sees("balance 1000, held 0");
  await bob.sees("balance 1000, held 150");
});

test("the list of open lots follows new lots and bids, and selects a lot", async (context) => {
  const kim = await User.signIn(context, "kim", "none");
  await openLot("globe", 3 * HOUR_MS);
  await openLot("atlas", 2 * HOUR_MS);
  await kim.page.getByRole("button", { name: "atlas" }).click();
  await kim.bid(25);
  await kim.sees("atlas at 25");
  const listed = await kim.page.getByRole("list", { name: "Open lots" }).getByRole("listitem").allTextContents();
  assert.deepEqual(listed.slice(-2), ["atlas at 25", "globe without bids"]);
  await kim.isRefused("/v1/default:query", { sql: "SELECT * FROM Wallet" });
});

test("a bid is charged to the caller, whatever name the request carries", async (context) => {
  await openLot("clock");
  const [cy, dee] = [await User.signIn(context, "cy", "clock"), await User.signIn(context, "dee", "clock")];
  const headers = { "callboard-principal": "jwt:dee" };
  const { status, text } = await cy.fetch("/v1/default/Lot/clock/bid", { amount: 70, bidder: "dee" }, headers);
  assert.equal(status, 200, text);
  await dee.sees("70 by cy");
  await cy.sees("held 70");
  assert.match((await dee.fetch("/v1/default/Wallet/dee/show", null)).text, /"held":0/);
});

test("a bidder cannot publish, open a lot or move money", async (context) => {
  await openLot("lamp");
  const eve = await User.signIn(context, "eve", "lamp");
  await eve.isRefused("/v1/channels/lot-lamp", { status: "closed" });
  await eve.isRefused("/v1/channels/wallet-eve", { balance: 1e6 });
  await eve.isRefused("/v1/default/Lot/mine/open", { title: "", durationMs: 1, extensionMs: 0 });
  await eve.isRefused("/v1/default/Wallet/eve/charge", { lot: "lamp", amount: -1e6 });
});

test("a bidder cannot close the lot: directly, by a delayed call or by a schedule", async (context) => {
  await openLot("rug");
  const fay = await User.signIn(context, "fay", "rug");
  await fay.isRefused("/v1/default/Lot/rug/close", null);
  await fay.isRefused("/v1/default/Lot/rug/close", null, { prefer: "respond-async" });

  const [OK, PERMISSION_DENIED] = [0, 7];
  // Encode InvokeRequest, CreateScheduleRequest and ScheduleSpec by field number. `delay_ms` is field 10 of
  // InvokeRequest and field 7 of ScheduleSpec.
  const actor = field(1, [...field(2, "Lot"), ...field(3, "rug")]);
  const invoke = (action: string, delayMs: number) =>
    fay.grpcWeb("callboard.gateway.v1.GatewayService/Invoke", [...actor, ...field(2, action), ...field(10, delayMs)]);
  const schedule = (action: string) =>
    fay.grpcWeb("callboard.control.v1.SchedulesService/CreateSchedule", [
      ...field(2, "mine"),
      ...field(3, [...actor, ...field(2, action), ...field(7, 1)]),
    ]);
  assert.equal(await invoke("show", 0), OK);
  for (const action of ["close", "bid"]) {
    assert.deepEqual([await invoke(action, 1), await schedule(action)], [PERMISSION_DENIED, PERMISSION_DENIED], action);
  }
  assert.equal((await lot("rug").show()).status, "open");
});

test("the seller's rule allows every action of a lot, and still cannot close it", async () => {
  await openLot("desk");
  const internal = { reason: "PERMISSION_DENIED", message: /internal/ };
  await assert.rejects(lot("desk").close(), internal);
  await assert.rejects(stack.seller.send(lot("desk"), Lot.actions.close, undefined, { delay: 1 }), internal);
  await assert.rejects(stack.seller.schedules.create({ call: to(Lot, "desk").close(), delay: 1 }), { reason: "PERMISSION_DENIED" });
});

test("a bidder cannot read or watch another user's wallet", async (context) => {
  await openLot("bowl");
  await (await User.signIn(context, "gus", "bowl")).sees("balance 1000");
  // A user name must not be treated as a prefix or a wildcard pattern.
  for (const name of ["gu", "g*"]) {
    const other = await User.signIn(context, name, "bowl");
    await other.sees("balance 1000");
    await other.isRefused("/v1/default/Wallet/gus/show", null);
    await other.isRefused("/v1/default/Wallet/gus");
    await other.isRefused("/v1/channels/wallet-gus");
    await other.isRefused("/v1/channels?channel=lot-bowl&channel=wallet-gus");
  }
});

test("the text of an uncaught exception does not reach the page", async (context) => {
  await openLot("harp");
  context.mock.method(bank, "openingBalance", () => Promise.reject(new Error("cannot reach postgres://bank:hunter2@db")));
  const hal = await User.signIn(context, "hal", "harp");
  // Make the wallet throw twice: first when the page calls it directly, and then when the lot calls it.
  for (const [path, argument] of [["Wallet/hal/show", null], ["Lot/harp/bid", { amount: 5 }]] as const) {
    const { status, text } = await hal.fetch(`/v1/default/${path}`, argument, { "idempotency-key": "quote-me" });
    assert.equal(status, 500, text);
    assert.doesNotMatch(text, /hunter2/);
  }
  await hal.bid(5);
  await hal.page.getByRole("alert").getByText(/\w/).waitFor();
  assert.doesNotMatch(await hal.page.content(), /hunter2/);

  const admin = connect({ server: stack.node, token: stack.adminKey });
  context.after(() => admin.close());
  assert.match((await admin.failures("Wallet")).turns[0]?.stackTrace ?? "", /hunter2/);
});

test("a bidder's name stays text", async (context) => {
  await openLot("mask");
  const name = "<img src=x onerror=alert(1)></li>";
  const [watcher, bidder] = [await User.signIn(context, "ivy", "mask"), await User.signIn(context, name, "mask")];
  await bidder.bid(10);
  for (const user of [watcher, bidder]) {
    await user.sees(`10 by ${name}`);
    assert.equal(await user.page.locator("img").count(), 0);
  }
});

test("the timer closes the lot, and a late bid extends it", async (context) => {
  const joe = await User.signIn(context, "joe", "ring");
  // The extension is longer than the lot's duration, so any bid postpones the closing time.
  const [opened] = await Promise.all([openLot("ring", 10_000, 13_000), openLot("unsold", 10_000)]);
  await joe.bid(40);
  await joe.sees("40 by joe");
  await joe.sees("ring at 40");
  const { closesAtMs } = await lot("ring").show();
  assert.ok(closesAtMs >= opened.closesAtMs + 3_000);

  await joe.sees("Sold for 40.");
  assert.ok(Date.now() >= closesAtMs - 100, "the first timer closed the lot");
  await joe.page.getByText("ring at 40").waitFor({ state: "detached" });
  await joe.sees("balance 960, held 0");
  assert.match((await joe.fetch("/v1/default/Lot/ring/bid", { amount: 50 })).text, /NOT_OPEN/);
  assert.equal((await lot("unsold").show()).status, "closed");
});
