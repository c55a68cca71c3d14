// Checks the browser client's types in a project that has the DOM's types and not those of Node.js.
import { connect, type StateRow } from "@callboard/sdk/browser";
import { useCall, useLiveList, useLiveQuery, useStream } from "@callboard/sdk/react";

const client = connect({ server: "/", WebSocket, token: async ({ refresh }) => String(refresh) });
export const price: number | undefined = (await client.query<StateRow<{ price: number }>>("Item", "cheap")).rows[0]?.state?.price;
// @ts-expect-error: there is no data while the query is loading
useLiveQuery("Item", "cheap").data.rows;
// @ts-expect-error: the argument has the wrong type
useCall<number>({ type: "Item" }, "note").call("1");
const list = useLiveList<{ price: number }>("Item", "inAisle", { aisle: "a" }, { pageSize: 20 });
list.rows[0]?.price satisfies number | undefined;
document.body.onclick = list.loadMore;
const reply = useStream<{ token: string }>({ type: "Reply", key: "r" });
reply.values[0]?.token satisfies string | undefined;
document.body.onclick = reply.stop;
