// The actor types that the tests call: several protobuf types and two JSON types.
import { once } from "node:events";

import { anyPack } from "@bufbuild/protobuf/wkt";
import { ActorError, Code, defineActor, defineChannel } from "@callboard/sdk";

import { ShelfActor } from "./build/gen/library_actor.js";
import { BookSchema } from "./build/gen/library_pb.js";
import { ShopActor } from "./build/gen/shop_actor.js";
import { KioskActor } from "./build/kiosk/kiosk_actor.js";

const arrivals = defineChannel("arrivals", BookSchema);

export class Shelf extends ShelfActor {
  add(ctx, { book }) {
    ctx.setReplyMetadata("x-librarian", ctx.metadata["x-reader"] ?? "nobody");
    ctx.setReplyMetadata("trailer-x-stamp", "red");
    const same = ctx.state.books.find(({ title }) => title === book.title);
    if (same) {
      throw new ActorError(Code.ALREADY_EXISTS, "HAVE_IT", "The shelf has that book.", { details: [anyPack(BookSchema, same)] });
    }
    ctx.state.books.push(book);
    ctx.broadcast(arrivals, book);
    return ctx.state;
  }

  list(ctx) {
    return ctx.state;
  }

  async *clear(ctx) {
    for (const book of ctx.state.books.splice(0)) {
      if (book.title === "chained") {
        throw new ActorError(Code.FAILED_PRECONDITION, "CHAINED", "That one stays.");
      }
      yield book;
    }
  }

  async *browse(ctx) {
    yield* ctx.state.books;
  }

  echo(_, query) {
    return query;
  }

  update(ctx, { query }) {
    return { ...query, path: ctx.self.key };
  }

  scan(_, { page }) {
    return { contentType: page.contentType, data: page.data.toReversed() };
  }

  async *export(ctx) {
    yield* ctx.state.books.map(({ title }) => ({ contentType: "text/csv", data: Buffer.from(`${title}\n`) }));
  }
}

export class Shop extends ShopActor {
  initial() {
    return {};
  }

  echo(_, order) {
    return order;
  }

  plain(_, order) {
    return order;
  }

  async *repeat(_, order) {
    yield order;
  }

  count() {
    return {};
  }

  fail(_, { extra }) {
    throw new ActorError(Code.FAILED_PRECONDITION, "NO", "No.", { details: extra ? [extra] : [] });
  }
}

export class Kiosk extends KioskActor {
  initial() {
    return {};
  }

  move(_, place) {
    return place;
  }
}

/** The number of messages that `flood` has yielded. */
export const flooded = { count: 0 };

const counting = {
  initial: () => ({ total: 0 }),
  actions: {
    add: (ctx, { amount }) => ({ total: (ctx.state.total += amount) }),
    busy() {
      throw new ActorError(Code.UNAVAILABLE, "BUSY", "Later.", { tryAgain: 2_500 });
    },
    async hang(ctx) {
      await once(ctx.signal, "abort");
    },
    async *rows() {
      yield "row";
    },
    async *flood(ctx) {
      ctx.state.total = -1;
      for (flooded.count = 0; flooded.count < 5_000; flooded.count += 1) {
        yield "x".repeat(100_000);
      }
    },
  },
  reads: {
    about(ctx) {
      ctx.setReplyMetadata("content-type", "text/html");
      ctx.setReplyMetadata("x-split", "a\r\nx-other: b");
      return { key: ctx.self.key, metadata: ctx.metadata };
    },
  },
};

export const actors = [Shelf, defineActor({ type: "Counter", ...counting }), defineActor({ type: "Tally", kind: "named", ...counting })];
