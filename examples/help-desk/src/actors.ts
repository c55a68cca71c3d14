/** The help desk's two actor types, with the indexes and queries that the page needs. */
import { ActorError, Code, type Ctx, defineActor } from "@callboard/sdk";
import { z } from "zod";

export interface TicketState {
  status: "new" | "open" | "closed";
  title: string;
  body: string;
  requester: string;
  /** The key of an `Agent`. */
  assignee: string | null;
}

/** Returns the caller's user name. The node sets the principal from the verified token, so a request cannot forge it. */
function userOf({ principal }: Ctx<TicketState>): string {
  if (!principal?.startsWith("jwt:")) {
    throw new ActorError(Code.PERMISSION_DENIED, "NOT_A_USER", "Only signed-in users can work on tickets.");
  }
  return principal.slice("jwt:".length);
}

function requireOpen({ state }: Ctx<TicketState>): void {
  if (state.status !== "open") {
    throw new ActorError(Code.FAILED_PRECONDITION, "NOT_OPEN", "This ticket is not open.");
  }
}

const ROWS = "SELECT _key, title, status, requester, Agent.name AS agent FROM Ticket JOIN Agent ON assignee";

/** A ticket's key is `REQUESTER:ID`, so that an access rule can match the tickets of one user. */
export const Ticket = defineActor({
  type: "Ticket",
  initial: (): TicketState => ({ status: "new", title: "", body: "", requester: "", assignee: null }),
  schemas: {
    actions: { open: { argument: z.object({ title: z.string().trim().min(1).max(200), body: z.string().max(10_000) }) } },
  },
  indexes: {
    text: "title words, body words",
    // `myTickets` merges these two, which are both in the order that it needs.
    byRequester: "requester, _updated",
    byAssignee: "assignee, _updated",
    byCreation: "_created",
  },
  queries: {
    search: `${ROWS} WHERE SEARCH(title, body, :text)`,
    myTickets: `${ROWS} WHERE requester = :subject OR assignee = :subject ORDER BY _updated DESC`,
    perDay: `
      SELECT DATE_TRUNC('day', _created, :zone) AS day, COUNT(*) AS tickets
      WHERE _created >= DATE_TRUNC('day', :now - INTERVAL :days DAYS, :zone)
      GROUP BY day ORDER BY day`,
  },
  actions: {
    open(ctx, { title, body }) {
      if (ctx.state.status !== "new") {
        throw new ActorError(Code.ALREADY_EXISTS, "ALREADY_OPENED", "This ticket has been opened before.");
      }
      Object.assign(ctx.state, { status: "open", title, body, requester: userOf(ctx) });
    },
    take(ctx) {
      requireOpen(ctx);
      ctx.state.assignee = userOf(ctx);
    },
    close(ctx) {
      requireOpen(ctx);
      ctx.state.status = "closed";
    },
  },
});

/** A member of the support team. Its key is the member's user name. */
export const Agent = defineActor({
  type: "Agent",
  initial: () => ({ name: "" }),
  schemas: { actions: { rename: { argument: z.string().min(1).max(80) } } },
  actions: {
    rename(ctx, name) {
      ctx.state.name = name;
    },
  },
});
