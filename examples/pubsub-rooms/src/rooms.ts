/**
 * Chat rooms. One actor per room numbers each message and publishes it on a channel. One actor per member subscribes to
 * the channel and stores the messages of the rooms that it has joined.
 */
import { ActorError, Code, defineActor, defineChannel } from "@callboard/sdk";

/** The maximum number of messages that a member stores. */
export const HEARD_MAX = 100;

/** A message in a room. */
export interface Said {
  room: string;
  /** The message's sequence number in its room, starting at 1. */
  number: number;
  from: string;
  text: string;
}

/** The channel on which all rooms publish their messages. */
export const said = defineChannel<Said>("rooms");

export const room = defineActor({
  type: "Room",
  initial: () => ({ said: 0 }),
  actions: {
    /** Posts a message and returns its number. The message is published if and only if this turn commits. */
    say(ctx, { from, text }: { from: string; text: string }) {
      if (text.trim() === "") {
        throw new ActorError(Code.INVALID_ARGUMENT, "NOTHING_SAID", "Say something: the text is empty.");
      }
      ctx.state.said += 1;
      ctx.broadcast(said, { room: ctx.self.key, number: ctx.state.said, from, text });
      return ctx.state.said;
    },
  },
});

/** The state of one member. */
interface MemberState {
  rooms: string[];
  /** The received messages, oldest first. */
  heard: Said[];
}

export const member = defineActor({
  type: "Member",
  // Every existing member receives every message exactly once, even if it is not in memory.
  channels: { rooms: { action: "hear", deliver: "every" } },
  initial: (): MemberState => ({ rooms: [], heard: [] }),
  actions: {
    /** Starts storing a room's messages. */
    join(ctx, name: string) {
      if (!ctx.state.rooms.includes(name)) {
        ctx.state.rooms.push(name);
      }
    },

    /** Stops storing a room's messages. */
    leave(ctx, name: string) {
      ctx.state.rooms = ctx.state.rooms.filter((joined) => joined !== name);
    },

    /** Receives a message from any room, and stores it if the member has joined that room. */
    hear(ctx, message: Said) {
      if (ctx.state.rooms.includes(message.room)) {
        ctx.state.heard = [...ctx.state.heard, message].slice(-HEARD_MAX);
      }
    },
  },
  reads: {
    /** Returns the stored messages, oldest first. */
    heard: (ctx) => ctx.state.heard,
  },
});
