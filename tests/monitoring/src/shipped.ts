// Loads the alert rules and the dashboard from monitoring/. Paths are relative to tests/monitoring, where the tests
// run.
import { readFileSync } from "node:fs";
import { resolve } from "node:path";

import { parse } from "yaml";

export interface Rule {
  readonly alert: string;
  readonly expr: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly annotations: Readonly<Record<string, string>>;
}

interface Dashboard {
  readonly templating: { readonly list: readonly { name: string; type: string; query: string }[] };
  readonly panels: readonly { title: string; description?: string; targets?: { expr: string; legendFormat: string }[] }[];
}

export const rulesFile = resolve("../../monitoring/alerts.yaml");
const { groups } = parse(readFileSync(rulesFile, "utf8")) as { groups: { rules: Rule[] }[] };
export const rules = groups.flatMap((group) => group.rules);

export const dashboard = JSON.parse(readFileSync("../../monitoring/dashboard.json", "utf8")) as Dashboard;
export const queries = dashboard.panels.flatMap(({ title, targets = [] }) => targets.map((target) => ({ title, ...target })));

/** Returns the first capture group of each match. */
export const found = (text: string, pattern: RegExp): string[] => [...text.matchAll(pattern)].map((match) => match[1] ?? "");

/** Returns the names of the Callboard series in a query. */
export const seriesOf = (query: string): string[] => found(query, /\b(callboard_\w+)/g);

/** Returns the commands that an alert recommends, each as the list of arguments after `callboard`. */
export const commandsOf = (action: string): string[][] => found(action, /`callboard ([^`]+)`/g).map((line) => line.split(" "));
