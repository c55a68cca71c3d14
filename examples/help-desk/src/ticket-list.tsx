/** A live list of tickets that grows with "Load more". */
import { useCall, useLiveList } from "@callboard/sdk/react";
import type { ReactElement } from "react";

/** A row of the queries `search` and `myTickets`. */
export interface TicketRow {
  key: string;
  title: string;
  status: "open" | "closed";
  requester: string;
  /** The assignee's name, which the JOIN adds. */
  agent: string | null;
}

interface Props {
  title: string;
  query: "search" | "myTickets";
  parameters: object;
  isAgent: boolean;
}

function Action({ ticket, action, label }: { ticket: string; action: string; label: string }): ReactElement {
  const { call, error, pending } = useCall({ type: "Ticket", key: ticket }, action);
  return (
    <>
      <button disabled={pending} onClick={() => void call()}>{label}</button>
      {error && <small role="alert">{error.message}</small>}
    </>
  );
}

export function TicketList({ title, query, parameters, isAgent }: Props): ReactElement {
  const { rows, hasMore, loading, loadingMore, partial, error, loadMore } = useLiveList<TicketRow>("Ticket", query, parameters, { pageSize: 10 });
  return (
    <section aria-label={title} aria-busy={loading}>
      <h2>{title}</h2>
      <ul>
        {rows.map(({ key, title, status, requester, agent }) => (
          <li key={key}>
            <div>
              <b>{title}</b>
              <small>{status} · from {requester} · {agent ? `assigned to ${agent}` : "unassigned"}</small>
            </div>
            {status === "open" && isAgent && !agent && <Action ticket={key} action="take" label="Take" />}
            {status === "open" && <Action ticket={key} action="close" label="Close" />}
          </li>
        ))}
      </ul>
      {error && <p role="alert">{error.message}</p>}
      {!loading && !error && rows.length === 0 && <p>No tickets.</p>}
      {partial && <p>Not all tickets were checked. Try a more specific search.</p>}
      {hasMore && <button disabled={loadingMore} onClick={() => loadMore()}>Load more</button>}
    </section>
  );
}
