/** Tests the queries and the access rules against a node, with each user's own token. */
import assert from "node:assert/strict";
import { after, test } from "node:test";

import { type Client, connect } from "@callboard/sdk";

import { agents, storedTicket } from "../dev/samples.js";
import { startStack } from "../dev/stack.js";
import { Agent, Ticket } from "../src/actors.js";
import type { TicketRow } from "../src/ticket-list.js";
import type { DayRow } from "../src/tickets-per-day.js";

const DAY_MS = 86_400_000;
const DENIED = { reason: "PERMISSION_DENIED" };

const stack = await startStack(0);
const clients: Client[] = [];
after(async () => {
  await Promise.all(clients.map((client) => client.close()));
  await stack.stop();
});
await stack.load(agents);

async function signIn(name: string): Promise<Client> {
  const client = connect({ server: stack.site.node, token: await stack.site.tokenFor(name) });
  clients.push(client);
  return client;
}

const open = (user: Client, key: string, title: string, body = ""): Promise<unknown> => user.ref(Ticket, key).open({ title, body });

const list = async (user: Client, name: "search" | "myTickets", parameters = {}): Promise<TicketRow[]> =>
  (await user.query<typeof Ticket, typeof name, TicketRow>(Ticket, name, parameters)).rows;

const keys = (rows: TicketRow[]): string[] => rows.map(({ key }) => key);

test("my tickets are the ones that I opened or took, last changed first, with the agent's name", async () => {
  const [ann, max] = [await signIn("ann"), await signIn("max")];
  const yesterday = Date.now() - DAY_MS;
  await stack.load([
    storedTicket("1", yesterday, { requester: "ann" }),
    storedTicket("2", yesterday + 1, { requester: "ann" }),
    storedTicket("3", yesterday + 2, { requester: "max", assignee: "max" }),
    storedTicket("4", yesterday + 3, { requester: "max" }),
  ]);
  await max.ref(Ticket, "ann:1").take();
  assert.deepEqual(keys(await list(max, "myTickets")), ["ann:1", "max:4", "max:3"]);
  assert.deepEqual(await list(ann, "myTickets"), [
    { key: "ann:1", title: "1", status: "open", requester: "ann", agent: "Max Lindqvist" },
    { key: "ann:2", title: "2", status: "open", requester: "ann", agent: null },
  ]);
});

test("a customer finds only their own tickets, and an agent finds all", async () => {
  const [cy, cyd, ada] = [await signIn("cy"), await signIn("cyd"), await signIn("ada")];
  await open(cy, "cy:1", "No coffee", "The Café printer is fine.");
  await open(cyd, "cyd:1", "Printer in the café");
  await open(cyd, "cyd:2", "Printer in the lobby");
  await ada.ref(Ticket, "cy:1").take();
  const text = "cafe print";
  assert.deepEqual((await list(cy, "search", { text })).map(({ key, agent }) => [key, agent]), [["cy:1", "Ada Okafor"]]);
  assert.deepEqual(keys(await list(ada, "search", { text })), ["cyd:1", "cy:1"]);
  assert.deepEqual(await list(ada, "search", { text: '"?!' }), []);
});

test("tickets are counted by the days of the caller's time zone", async () => {
  const dee = await signIn("dee");
  const midnight = (Math.floor(Date.now() / DAY_MS) - 3) * DAY_MS;
  const date = (days: number): string => new Date(midnight + days * DAY_MS).toISOString().slice(0, 10);
  await stack.load([
    storedTicket("before", midnight - 1, { requester: "dee" }),
    storedTicket("after", midnight, { requester: "dee" }),
    storedTicket("old", midnight - 30 * DAY_MS, { requester: "dee" }),
    storedTicket("other", midnight, { requester: "eli" }),
  ]);
  const perDay = async (zone: string): Promise<DayRow[]> =>
    (await dee.query<typeof Ticket, "perDay", DayRow>(Ticket, "perDay", { zone, days: 14 })).rows;
  assert.deepEqual((await perDay("UTC")).map(({ day, tickets }) => [day.slice(0, 10), tickets]), [[date(-1), 1], [date(0), 1]]);
  assert.deepEqual(await perDay("Asia/Tokyo"), [{ day: `${date(0)}T00:00:00+09:00`, tickets: 2 }]);
});

test("users can do only what the rules allow", async () => {
  const [fay, gus, ada] = [await signIn("fay"), await signIn("gus"), await signIn("ada")];
  await open(fay, "fay:1", "Lost badge");
  await assert.rejects(open(gus, "fay:2", "In another user's name"), DENIED);
  await assert.rejects(gus.ref(Ticket, "fay:1").close(), DENIED);
  await assert.rejects(gus.sql("SELECT * FROM Ticket"), DENIED);
  await assert.rejects(fay.ref(Ticket, "fay:1").take(), DENIED);
  await assert.rejects(fay.ref(Agent, "fay").rename("Not an agent"), DENIED);
  await assert.rejects(ada.ref(Agent, "max").rename("Another agent"), DENIED);
  await assert.rejects(open(fay, "fay:1", "Again"), { reason: "ALREADY_OPENED" });
  await fay.ref(Ticket, "fay:1").close();
  await assert.rejects(ada.ref(Ticket, "fay:1").take(), { reason: "NOT_OPEN" });
});
