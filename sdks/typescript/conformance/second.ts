/** The second version of an application's actor, whose fields differ from those of the stored states. */
import { codecs, defineActor, jsonAction, to } from "@callboard/sdk";

interface State {
  title: string;
  limit: number;
  counts: Map<string, number>;
  events: { name: string }[];
  reminders: number;
}

const self = { type: "ConformanceSecond", actions: { remind: jsonAction<void, unknown>("remind") } };

export const second = defineActor({
  type: self.type,
  codec: codecs.object<State>({ counts: codecs.map() }),
  initial: (): State => ({ title: "", limit: 2, counts: new Map(), events: [], reminders: 0 }),
  fillMissing: true,
  stateVersion: 1,
  migrate: ({ name, ...rest }: { name: string }) => ({ ...rest, title: name }),
  actions: {
    record(ctx, { name }: { name: string }) {
      const { state } = ctx;
      state.counts.set(name, (state.counts.get(name) ?? 0) + 1);
      state.events = [...state.events, { name }].slice(-state.limit);
      ctx.setTimer("reminder", to(self, ctx.self.key).remind(), { delay: "1h" });
      return {};
    },
    remind({ state }) {
      state.reminders += 1;
      const { title, limit, reminders } = state;
      return { title, limit, reminders, counts: Object.fromEntries(state.counts), names: state.events.map(({ name }) => name) };
    },
  },
});
