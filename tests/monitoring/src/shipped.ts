// What monitoring/ ships, as the tests read it. They run in tests/monitoring.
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

/** The first group of each match. */
export const found = (text: string, pattern: RegExp): string[] => [...text.matchAll(pattern)].map((match) => match[1] ?? "");

/** The series of Callboard that a query names. */
export const seriesOf = (query: string): string[] => found(query, /\b(callboard_\w+)/g);

/** The commands that an alert advises, each as the words after `callboard`. */
export const commandsOf = (action: string): string[][] => found(action, /`callboard ([^`]+)`/g).map((line) => line.split(" "));
