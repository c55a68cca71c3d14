/** The page: sign-in, a form for new tickets, and the search box. It calls the node directly with the user's token. */
import { type Client, connect } from "@callboard/sdk/browser";
import { CallboardProvider, useCall } from "@callboard/sdk/react";
import { type ReactElement, type SubmitEvent, useState } from "react";
import { createRoot } from "react-dom/client";

import { TicketList } from "./ticket-list.js";
import { TicketsPerDay } from "./tickets-per-day.js";

interface User {
  name: string;
  isAgent: boolean;
  client: Client;
}

async function signIn(name: string): Promise<User> {
  const session = async (): Promise<{ node: string; token: string; groups: string[] }> =>
    (await fetch(`/session?${new URLSearchParams({ name })}`, { method: "POST" })).json();
  const { node, groups } = await session();
  // The client calls this function again when the token expires.
  const client = connect({ server: node, token: async () => (await session()).token });
  return { name, isAgent: groups.includes("support"), client };
}

function NewTicket({ requester }: { requester: string }): ReactElement {
  const [id, setId] = useState(() => crypto.randomUUID());
  const { call, error, pending } = useCall<object>({ type: "Ticket", key: `${requester}:${id}` }, "open");
  async function open(event: SubmitEvent<HTMLFormElement>): Promise<void> {
    event.preventDefault();
    try {
      await call(Object.fromEntries(new FormData(event.currentTarget)));
      // A new id gives the next ticket its own key, and clears the form.
      setId(crypto.randomUUID());
    } catch {
      // The form shows `error`, and keeps its text.
    }
  }
  return (
    <form key={id} onSubmit={open}>
      <input name="title" aria-label="Title" placeholder="What is wrong?" required />
      <input name="body" aria-label="Details" placeholder="Details" />
      <button disabled={pending}>Open a ticket</button>
      {error && <p role="alert">{error.message}</p>}
    </form>
  );
}

function HelpDesk(): ReactElement {
  const [user, setUser] = useState<User>();
  const [text, setText] = useState("");
  if (!user) {
    return (
      <form action={async (form) => setUser(await signIn(String(form.get("name"))))}>
        <input name="name" aria-label="Name" placeholder="ann, bob, or the agents ada and max" pattern="\w{1,40}" required />
        <button>Sign in</button>
      </form>
    );
  }
  return (
    <CallboardProvider client={user.client}>
      <p>Signed in as {user.name}</p>
      <TicketsPerDay />
      <NewTicket requester={user.name} />
      <input type="search" aria-label="Search" placeholder="Search tickets" value={text} onChange={(event) => setText(event.target.value)} />
      {text.trim() ? (
        <TicketList title="Search results" query="search" parameters={{ text }} isAgent={user.isAgent} />
      ) : (
        <TicketList title="My tickets" query="myTickets" parameters={{}} isAgent={user.isAgent} />
      )}
    </CallboardProvider>
  );
}

createRoot(document.querySelector("main")!).render(<HelpDesk />);
