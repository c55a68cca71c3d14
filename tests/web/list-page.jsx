// A page with an endless list and a log, in strict mode. It records every render.
import { CallboardProvider, useLiveList, useLog } from "@callboard/sdk/react";
import React from "react";
import { createRoot } from "react-dom/client";

export * from "@callboard/sdk/browser";

/** The result of the hook in every render, with the component's properties. */
export const renders = [];

function List({ type = "Card", query = "onBoard", parameters, pageSize }) {
  const list = useLiveList(type, query, parameters, { pageSize });
  renders.push({ ...list, parameters });
  return (
    <>
      <button onClick={list.loadMore}>More</button>
      <ol>{list.rows.map((row, at) => <li key={at}>{row.key ?? row.text}</li>)}</ol>
    </>
  );
}

function Log({ actor }) {
  const { data, exists, error } = useLog(actor);
  return <output>{error?.reason ?? `${data?.map(({ value }) => value)} | ${exists}`}</output>;
}

let root;

/** Renders the log if the properties have an `actor`, and otherwise the list. */
export function render(client, props) {
  root ??= createRoot(document.querySelector("main"));
  root.render(
    <React.StrictMode>
      <CallboardProvider client={client}>{props.actor ? <Log {...props} /> : <List {...props} />}</CallboardProvider>
    </React.StrictMode>,
  );
}
