// Senders and their target. The HTTP endpoint controls when the target starts to work through its backlog.
import { defineActor, serve, to } from "@callboard/sdk";

import { listen } from "./endpoint.mjs";
import { initial } from "./state.mjs";

/** Times the delivery of `size` tells. */
class Backlog {
  constructor(size) {
    this.size = size;
    this.delivered = 0;
    this.lastBySender = [];
    this.released = new Promise((resolve) => (this.release = resolve));
    this.finished = new Promise((resolve) => (this.finish = resolve));
  }

  /** Returns the sequence number that the sender's tell should have. */
  record(sender) {
    this.firstMs ??= performance.now();
    if (++this.delivered === this.size) {
      this.finish();
    }
    this.lastBySender[sender] ??= 0;
    return ++this.lastBySender[sender];
  }

  async drain(secondsMax) {
    const timer = setTimeout(this.finish, secondsMax * 1000);
    this.release();
    await this.finished;
    clearTimeout(timer);
    return { delivered: this.delivered, seconds: (performance.now() - this.firstMs) / 1000 };
  }
}

let backlog;

const counter = defineActor({
  type: "Counter",
  initial,
  perAction: { hold: { turnTimeout: "10m" } },
  actions: {
    hold: () => backlog.released,
    // A client's calls have no sequence number.
    add(ctx, { amount, sender, sequence }) {
      ctx.state.total += amount;
      if (sequence !== undefined) {
        const position = backlog.record(sender);
        if (sequence !== position) {
          ctx.state.error ??= `tell ${sequence} of sender ${sender} arrived in position ${position}`;
        }
      }
      return { total: ctx.state.total };
    },
  },
  reads: { read: (ctx) => ctx.state },
});

const source = defineActor({
  type: "Sender",
  initial: () => ({ sent: 0 }),
  actions: {
    enqueue(ctx, { key, count, sender }) {
      const target = to(counter, key);
      if (ctx.state.sent === 0) {
        ctx.tell(target.hold());
      }
      for (let index = 0; index < count; index++) {
        ctx.tell(target.add({ amount: 1, sender, sequence: ++ctx.state.sent }));
      }
    },
  },
});

const commands = {
  expect(size) {
    backlog = new Backlog(size);
  },
  drain: (secondsMax) => backlog.drain(secondsMax),
};

await serve({ actors: [counter, source] });
listen((command, argument) => commands[command](argument));
