// The actor types of the tests of live lists and logs.
import { defineActor } from "@callboard/sdk";

import { NoteActor } from "./build/notes/notes_actor.js";

const actions = {
  set: (ctx, fields) => void Object.assign(ctx.state, fields),
  note: (ctx, value) => ctx.appendLog(value),
  remove: (ctx) => ctx.delete(),
};

export const Card = defineActor({
  type: "Card",
  initial: () => ({ board: "", rank: 0, body: "" }),
  indexes: { byBoard: "board, rank" },
  queries: { onBoard: "SELECT _key, rank, body WHERE board = :board ORDER BY rank" },
  log: { maxEntries: 3 },
  actions,
});

export const Flash = defineActor({ type: "Flash", initial: () => ({}), log: { maxAge: "3s" }, actions });

export class Note extends NoteActor {
  write(ctx, { text }) {
    return Object.assign(ctx.state, { text });
  }
}
