// Tests the alert rules without a node: promtool must accept them, and the commands that they recommend must be valid.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { commandsOf, found, rules, rulesFile } from "./shipped.js";
import { run } from "./fixture.js";

const CASES = "alerts.test.yaml";

test("promtool accepts the rules", async () => {
  assert.match(await run("promtool", ["check", "rules", "--lint-fatal", rulesFile]), RegExp(`${rules.length} rules found`));
});

test("each alert fires when it should, and not in a case that looks alike", async () => {
  assert.match(await run("promtool", ["test", "rules", CASES]), /SUCCESS/);
  const tested = new Set(found(readFileSync(CASES, "utf8"), /alertname="(\w+)"/g));
  assert.deepEqual(tested, new Set(rules.map(({ alert }) => alert)));
});

test("the texts of an alert use only labels that it has", () => {
  for (const { alert, annotations } of rules) {
    const [labels = ""] = found(readFileSync(CASES, "utf8"), RegExp(`alertname="${alert}"(.*?)}`, "g"));
    for (const label of found(Object.values(annotations).join(), /\$labels\.(\w+)/g)) {
      assert.ok(labels.includes(` ${label}=`), `${alert} has no label ${label}`);
    }
  }
});

test("each alert has a description and recommends a valid command", async () => {
  const manual = readFileSync("../../docs/monitoring.md", "utf8");
  for (const { alert, labels, annotations } of rules) {
    assert.ok(labels.severity && labels.look_at && annotations.summary && annotations.description, alert);
    assert.ok(manual.includes(`\`${alert}\``), `docs/monitoring.md lists ${alert}`);
    const commands = commandsOf((annotations.action ?? "").replaceAll(/{{.*?}}/g, "name"));
    assert.notDeepEqual(commands, [], alert);
    for (const words of commands) {
      // The CLI rejects an unknown command or flag before it handles --help.
      await run("callboard", [...words, "--help"]);
    }
  }
});
