// Launches Chromium and provides helpers for inspecting pages.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";

import { type BrowserContextOptions, chromium, type Locator, type Page } from "playwright-core";

import { atEnd, run, TIMEOUT_MS, until } from "./harness.js";

const PICTURES = process.env.CALLBOARD_CONSOLE_PICTURES ?? "build/pictures";

const browser = await chromium.launch({
  executablePath: (await run("which", "chromium")).trim(),
  args: ["--disable-quic", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
  timeout: TIMEOUT_MS,
});
atEnd(() => browser.close());

export const picture = (page: Page, name: string): Promise<Buffer> => page.screenshot({ path: join(PICTURES, `${name}.png`), fullPage: true });

/** A test with a tab of its own. It fails if the page throws, opens a dialog or breaks the node's content security policy. */
export function story(name: string, body: (page: Page) => Promise<void>, options: BrowserContextOptions = {}): void {
  void test(name, async () => {
    const page = await browser.newPage({ viewport: { width: 1280, height: 800 }, ...options });
    const errors: string[] = [];
    page.setDefaultTimeout(Number(process.env.CALLBOARD_CONSOLE_PATIENCE_MS ?? TIMEOUT_MS));
    page.on("pageerror", (error) => errors.push(error.stack ?? error.message));
    page.on("dialog", (dialog) => void (errors.push(`a dialog: ${dialog.message()}`), dialog.dismiss()));
    page.on("console", (message) => message.text().includes("Content Security Policy") && errors.push(message.text()));
    try {
      await body(page);
    } catch (error) {
      await picture(page, `failed-${name.replace(/\W+/g, "-")}`).catch(() => {});
      throw errors.length ? new Error(errors.join("\n"), { cause: error }) : error;
    } finally {
      await page.close();
    }
    assert.deepEqual(errors, []);
  });
}

/** Opens a page of the console, for example "actor" with a type and a key. */
export async function open(page: Page, site: string, path: string, params: Record<string, string> = {}): Promise<void> {
  await page.goto(`${site}/console/#/${path}?${new URLSearchParams(params)}`);
}

export const panel = (page: Page, name: string): Locator => page.getByRole("region", { name, exact: true });

export const button = (within: Page | Locator, name: string): Locator => within.getByRole("button", { name, exact: true });

export const rows = (within: Locator, hasText?: string | RegExp): Locator => within.locator("tbody tr").filter({ hasText });

/** Opens the Queries page with the given URL parameters, and runs the query. */
export async function ask(page: Page, site: string, params: Record<string, string>): Promise<void> {
  await open(page, site, "queries", params);
  // The page applies a changed URL in an event of its own, which precedes the next frame.
  await page.evaluate(() => new Promise(requestAnimationFrame));
  const editor = page.getByRole("textbox", { name: "Query", exact: true });
  await until("the editor has the query", async () => !params.sql || (await editor.inputValue()) === params.sql);
  await button(page, "Run").click();
}

/** Waits until the text is visible. */
export const sees = (within: Page | Locator, text: string | RegExp): Promise<void> => within.getByText(text).first().waitFor();

/** Waits until the locator matches exactly `count` elements. */
export async function counts(found: Locator, count: number): Promise<void> {
  await until(`there are ${count} of ${found}`, async () => (await found.count()) === count);
}

/**
 * Activates a link or button with the keyboard. In a growing list, a click is lost if the row moves between mouse down
 * and mouse up.
 */
export const choose = (moving: Locator): Promise<void> => moving.press("Enter");

/** Presses a button and then its confirmation. */
export async function confirm(within: Locator, name: string): Promise<void> {
  await button(within, name).click();
  await button(within, "Sure?").click();
}
