// The TypeScript type of the table of values. See ../../README.md.
import { codecs, defineActor, jsonAction, to } from "@callboard/sdk";

type Colour = "RED" | "BLUE";

interface Sample {
  at?: Date;
  span?: string;
  whole?: bigint;
  real?: number;
  price?: string;
  bytes?: Uint8Array;
  text?: string;
  colour?: Colour;
  list?: bigint[];
  map?: Map<string, number>;
  ranking?: Map<string, number>;
}

interface State {
  sample: Sample;
}

interface Pass extends State {
  to: string;
}

const colour = {
  encode: (value: Colour): string => value,
  decode(json: unknown): Colour {
    if (json !== "RED" && json !== "BLUE") throw new TypeError(`${String(json)} is not a colour`);
    return json;
  },
};

const sample = codecs.object<Sample>({
  at: codecs.date,
  whole: codecs.bigint,
  price: codecs.decimal,
  bytes: codecs.bytes,
  colour,
  list: codecs.list(codecs.bigint),
  map: codecs.map(),
  ranking: codecs.map(),
});

const actions = { keep: jsonAction<Sample, Sample>("keep", { argument: sample, reply: sample }) };
const shipments = { type: "sink.shipments", actions: { emit: jsonAction<{ order: string }, void>("emit") } };

export const values = defineActor({
  type: "ValuesTypescript",
  codec: codecs.object<State>({ sample }),
  initial: (): State => ({ sample: {} }),
  perAction: {
    keep: { argument: sample, reply: sample },
    pass: { argument: codecs.object<Pass>({ sample }), reply: sample },
    stamp: { reply: sample },
  },
  actions: {
    keep: (ctx, given: Sample) => (ctx.state.sample = given),
    pass(ctx, pass: Pass) {
      ctx.state.sample = pass.sample;
      return ctx.ref({ type: pass.to, actions }, ctx.self.key).keep(pass.sample);
    },
    stamp: (): Sample => ({ at: new Date() }),
    touch(ctx) {
      ctx.state.sample.text = "touched";
    },
    ship(ctx) {
      ctx.tell(to(shipments).emit({ order: ctx.self.key }));
    },
  },
});
