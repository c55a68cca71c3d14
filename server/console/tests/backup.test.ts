// Checks that the console shows the age of the backup, and a backup that has stopped.
import assert from "node:assert/strict";
import { renameSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { Cart } from "./actors.js";
import { open, panel, picture, sees, story } from "./browser.js";
import { cluster, folder, Node, siteOf } from "./harness.js";

story("a node without a backup names the setting", async (page) => {
  await open(page, await siteOf(await Node.start()), "cluster");
  await sees(panel(page, "Backup"), "Set backup.url");
});

story("a continuous backup ages and raises an alert while its uploads fail", async (page) => {
  const parent = folder();
  const mount = join(parent, "mount");
  const node = await Node.start({ "backup.url": join(mount, "backup") });
  const site = await siteOf(node);
  await node.host([Cart]);
  await open(page, site, "cluster");
  await sees(panel(page, "Backup"), /Age\s*up to date/);
  await sees(panel(page, "Backup"), /Latest.*\d\d:\d\d/);

  // A file in place of the directory stops the uploads even for root.
  renameSync(mount, `${mount}.away`);
  writeFileSync(mount, "");
  await node.client().ref(Cart, "a").add({ item: "tea", count: 1 });
  await sees(panel(page, "Backup"), /Age\s*[\d.]+ (s|min)/);
  await sees(page.locator(".notice"), "backup failing");
  await picture(page, "backup-failing");
  await open(page, site, "overview");
  await sees(panel(page, "Alerts"), "backup failing");

  symlinkSync(`${mount}.away`, `${mount}.link`);
  renameSync(`${mount}.link`, mount);
  await open(page, site, "cluster");
  await sees(panel(page, "Backup"), /Age\s*up to date/);
});

story("a follower shows the age of the cluster's newest full backup", async (page) => {
  const [, follower] = await cluster({ "backup.url": folder() });
  await open(page, await siteOf(follower), "cluster");
  await sees(panel(page, "Backup"), /Age\s*[\d.]+ (s|min)/);
  assert.match(await panel(page, "Backup").innerText(), /Scheduled/);
});
