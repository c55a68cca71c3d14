/** A live chart of the tickets that were opened on each day, in the browser's time zone. */
import { useLiveQuery } from "@callboard/sdk/react";
import type { ReactElement } from "react";

/** A row of the query `perDay`. `day` is the day's start with the zone's offset, such as `2027-03-28T00:00:00+01:00`. */
export interface DayRow {
  day: string;
  tickets: number;
}

const DAYS = 14;
const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;

/** Returns the local date `ago` days before today, as `YYYY-MM-DD`. */
function dateOf(ago: number): string {
  const today = new Date();
  return new Date(Date.UTC(today.getFullYear(), today.getMonth(), today.getDate() - ago)).toISOString().slice(0, 10);
}

export function TicketsPerDay(): ReactElement {
  const { data, error } = useLiveQuery<DayRow>("Ticket", "perDay", { zone, days: DAYS });
  // A day without tickets has no row, so the page lists the days itself.
  const counts = new Map(data?.rows.map(({ day, tickets }) => [day.slice(0, 10), tickets]));
  const dates = Array.from({ length: DAYS }, (_, at) => dateOf(DAYS - 1 - at));
  const most = Math.max(1, ...counts.values());
  return (
    <section aria-label="Tickets per day">
      <h2>Tickets per day <small>{zone}</small></h2>
      {error && <p role="alert">{error.message}</p>}
      <div className="chart">
        {data && dates.map((date) => {
          const count = counts.get(date) ?? 0;
          return (
            <div key={date} role="img" aria-label={`${date}: ${count}`}>
              {count}
              <i style={{ height: `${(5 * count) / most}rem` }} />
              <small>{date.slice(8)}</small>
            </div>
          );
        })}
      </div>
    </section>
  );
}
