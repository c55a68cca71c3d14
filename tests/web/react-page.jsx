// A page that uses every hook. It is rendered on the server, and hydrated in strict mode.
import { CallboardProvider, useCall, useChannel, useConnectionStatus, useLiveQuery, useLog } from "@callboard/sdk/react";
import React from "react";
import { hydrateRoot } from "react-dom/client";
import { renderToString } from "react-dom/server";

export * from "@callboard/sdk/browser";

/** The aisle and the rows of every render, and every channel message. */
export const history = { renders: new Set(), messages: [] };

const text = ({ data, error, loading }, format) => (loading ? "loading" : (error?.reason ?? (data ? format(data) : "none")));

function Items({ aisle, item }) {
  const actor = { type: "Item", key: item };
  const rows = text(useLiveQuery("Item", "inAisle", { aisle }, { enabled: aisle !== "" }), (page) => page.rows.map((row) => row.price).join());
  const log = text(useLog(actor, { last: 2 }), (entries) => entries.map(({ value }) => value).join());
  const news = text(useChannel("react", { onMessage: (message) => history.messages.push(`${aisle} ${message}`) }), String);
  const note = useCall(actor, "note");
  const { state } = useConnectionStatus();
  history.renders.add(`${aisle} ${rows}`);
  const called = text({ ...note, loading: note.pending }, String);
  return <button onClick={() => note.call("clicked")}>{[state, rows, log, news, called].join(" | ")}</button>;
}

const App = ({ client, ...props }) => (
  <React.StrictMode>
    <CallboardProvider client={client}>
      <Items {...props} />
    </CallboardProvider>
  </React.StrictMode>
);

export const serverHtml = (props) => renderToString(<App {...props} />);

/** Returns a function that changes the properties. */
export function hydrate(element, props) {
  const root = hydrateRoot(element, <App {...props} />);
  return (changes) => root.render(<App {...Object.assign(props, changes)} />);
}
