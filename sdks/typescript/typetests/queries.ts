/** Query names and rows get their types from the actor's definition. */
import { TimestampSchema } from "@bufbuild/protobuf/wkt";
import type { Client, Page } from "@callboard/sdk";
import { codecs, defineActor } from "@callboard/sdk";

const lot = defineActor({
  type: "Lot",
  initial: () => ({ price: 0 }),
  queries: { every: "\n  select  * ORDER BY _key", count: "SELECT COUNT(*)", offered: { sql: "SELECT *", tool: { description: "Lists lots." } } },
  actions: {
    bid(ctx) {
      ctx.appendLog({ seconds: 1n }, TimestampSchema);
      // @ts-expect-error The value does not fit the codec.
      ctx.appendLog("today", codecs.date);
    },
  },
  // @ts-expect-error A read-only action cannot append.
  reads: { peek: (ctx) => void ctx.appendLog(1) },
});

// @ts-expect-error A source needs an action that exists.
defineActor({ type: "Sum", sources: [{ type: "Lot", action: "ad" }], actions: { add() {} } });

export async function read(client: Client): Promise<Page<{ count: number }>> {
  const { rows } = await client.query(lot, "every");
  rows[0]?.state?.price satisfies number | undefined;
  (await client.query(lot, "offered")).rows[0]?.state?.price satisfies number | undefined;
  // @ts-expect-error The state has no such field.
  rows[0]?.state?.prize;
  // @ts-expect-error The type has no such query.
  await client.query(lot, "evry");
  // @ts-expect-error Only the rows of SELECT * have states.
  (await client.query(lot, "count")).rows[0]?.state?.price;
  (await client.sql("SELECT *", {}, { type: lot })).rows[0]?.state?.price satisfies number | undefined;
  const ref = client.ref(lot, "l1");
  (await client.readLog(ref, { entry: codecs.date })).entries[0]?.value satisfies Date | undefined;
  (await client.readLog(ref, { entry: TimestampSchema })).entries[0]?.value.seconds satisfies bigint | undefined;
  return client.query("Lot", "count");
}
