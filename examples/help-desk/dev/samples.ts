/** Sample data: the agents, and 48 tickets from the last two weeks. */
import type { TicketState } from "../src/actors.js";
import { AGENTS } from "./site.js";

const HOUR_MS = 3_600_000;
const DEVICES = ["Printer", "Laptop", "Phone", "Monitor", "Router", "Scanner", "Headset", "Projector"];
const FAULTS = ["does not start", "is very slow", "makes a noise", "shows an error", "needs an update", "is missing"];
const PLACES = ["café", "library", "workshop", "lobby", "warehouse"];

export const agents: object[] = [...AGENTS].map(([key, name]) => ({ type: "Agent", key, state: { name } }));

/** Returns a ticket that was opened at `atMs`, in the format of `callboard export`. */
export function storedTicket(id: string, atMs: number, fields: Partial<TicketState> & { requester: string }): object {
  const state: TicketState = { status: "open", title: id, body: "", assignee: null, ...fields };
  return { type: "Ticket", key: `${state.requester}:${id}`, state, createdAtMs: atMs, updatedAtMs: atMs };
}

export const tickets: object[] = FAULTS.flatMap((fault) => DEVICES.map((device) => `${device} ${fault}`)).map((title, at) =>
  storedTicket(String(at + 1), Date.now() - Math.round(at ** 1.5) * HOUR_MS, {
    title,
    body: `It is in the ${PLACES[at % PLACES.length]}.`,
    status: at < 30 ? "open" : "closed",
    requester: at % 3 ? "ann" : "bob",
    assignee: at < 4 ? null : at % 2 ? "ada" : "max",
  }),
);
