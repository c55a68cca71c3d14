/** An actor that exercises state versions, codecs for common value types, retries and heartbeats. */
import { isDeepStrictEqual } from "node:util";
import { setTimeout as pause } from "node:timers/promises";

import { ActorError, Code, codecs, defineActor } from "@callboard/sdk";

/** One value of each common type, in its idiomatic TypeScript representation. */
interface Usual {
  whole: bigint;
  real: number;
  price: string;
  at: Date;
  day: string;
  clock: string;
  span: string;
  id: string;
  bytes: Uint8Array;
  colour: "RED" | "BLUE";
  marks: Set<string>;
  names: Map<number, string>;
  days: Map<string, number>;
  some?: number;
  none?: number;
}

interface State {
  count: number;
  home: { city: string };
  lines: { name: string }[];
  usual?: Usual;
  any?: unknown;
}

interface Edit {
  readonly add?: number;
  readonly city?: string;
  readonly drop_line?: boolean;
  readonly any?: unknown;
}

interface Spoil {
  readonly where: "state" | "reply";
  readonly value: "nan" | "time";
}

const usualCodec = codecs.object<Usual>({
  whole: codecs.bigint,
  price: codecs.decimal,
  at: codecs.date,
  bytes: codecs.bytes,
  marks: codecs.set(),
  names: codecs.map({ keys: codecs.number }),
  days: codecs.map(),
});

const USUAL: Usual = {
  whole: 9007199254740993n,
  real: 0.1,
  price: "12345678901234567890.125",
  at: new Date("2026-12-18T09:30:00.123Z"),
  day: "2026-12-18",
  clock: "09:30:00",
  span: "PT1H30M",
  id: "0193a0c4-0000-7000-8000-000000000001",
  bytes: new Uint8Array([0, 255, 254, 62]),
  colour: "RED",
  marks: new Set(["a", "b", "c", "d", "e"]),
  names: new Map([[7, "seven"]]),
  days: new Map([["2026-12-18", 3]]),
  some: 7,
};

const BEAT_MS = 50;

export const typed = defineActor({
  type: "ConformanceTyped",
  outcomes: "24h",
  stateVersion: 2,
  codec: codecs.object<State>({ usual: usualCodec }),
  initial: (): State => ({ count: 0, home: { city: "" }, lines: [] }),
  migrate({ total, sum, ...rest }: { total?: number; sum?: number }, fromVersion) {
    const count = fromVersion === 0 ? total : sum;
    if (count === undefined) {
      throw new Error("it has no count under the name of its version");
    }
    return { home: { city: "" }, lines: [], ...rest, count };
  },
  perAction: {
    again: { retry: { attempts: 5, pause: "2s", maxPause: "30s", reasons: ["BUSY"] } },
    beat: { turnTimeout: "5m" },
    usual: { reply: usualCodec },
    differ: { argument: usualCodec },
  },
  actions: {
    edit({ state }, { add = 0, city, drop_line = false, any }: Edit) {
      state.count += add;
      state.home.city = city ?? state.home.city;
      state.lines.splice(0, drop_line ? 1 : 0);
      if (any !== undefined) {
        state.any = any;
      }
      return { count: state.count, any: state.any };
    },
    again(ctx, { reason, pause_ms }: { reason: string; pause_ms?: number }) {
      ctx.state.count += 1_000;
      throw new ActorError(Code.UNAVAILABLE, reason, "It is not the time yet.", { tryAgain: pause_ms ?? true });
    },
    usual(ctx) {
      ctx.state.usual = USUAL;
      return USUAL;
    },
    spoil(ctx, { where, value }: Spoil): unknown {
      const spoilt = { list: [0, 1, { price: value === "nan" ? Number.NaN : new Date() }] };
      if (where === "reply") {
        return spoilt;
      }
      ctx.state.any = spoilt;
      return undefined;
    },
    async beat(ctx, { ms }: { ms: number }) {
      for (const end = Date.now() + ms; Date.now() < end; ) {
        ctx.heartbeat();
        await pause(BEAT_MS);
      }
      return {};
    },
    leave(ctx) {
      ctx.state.count += 1;
      ctx.delete();
      return { count: ctx.state.count };
    },
  },
  reads: {
    look: (ctx) => ({ count: ctx.state.count, any: ctx.state.any }),
    meddle: (ctx) => (ctx.state.any as unknown[]).push(0),
    differ: (ctx, argument: Usual) => ({ argument: unequal(argument), state: unequal(ctx.state.usual) }),
  },
});

/** Returns the names of the fields that differ from the expected values. */
function unequal(values: object = {}): string[] {
  const found = values as Partial<Record<string, unknown>>;
  const names = new Set([...Object.keys(USUAL), ...Object.keys(found)]);
  return [...names].filter((name) => !isDeepStrictEqual(found[name], USUAL[name as keyof Usual]));
}
