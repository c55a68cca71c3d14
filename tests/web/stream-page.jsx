// A page that shows one resumable stream.
import { CallboardProvider, useStream } from "@callboard/sdk/react";
import React from "react";
import { createRoot } from "react-dom/client";

export * from "@callboard/sdk/browser";

function Reply({ id }) {
  const { text, values, status, failure, error, loading, stop } = useStream({ type: "Reply", key: id });
  const state = loading ? "loading" : (error?.reason ?? failure ?? status);
  return <button onClick={stop}>{[text, values.length, state].join(" | ")}</button>;
}

export function show(client, id) {
  createRoot(document.querySelector("main")).render(
    <React.StrictMode>
      <CallboardProvider client={client}>
        <Reply id={id} />
      </CallboardProvider>
    </React.StrictMode>,
  );
}
