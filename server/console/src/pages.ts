// The pages, in the order of the menu.
import Actor from "./pages/Actor.svelte";
import Actors from "./pages/Actors.svelte";
import Channels from "./pages/Channels.svelte";
import Cluster from "./pages/Cluster.svelte";
import Connector from "./pages/Connector.svelte";
import Connectors from "./pages/Connectors.svelte";
import DeadLetters from "./pages/DeadLetters.svelte";
import Hosts from "./pages/Hosts.svelte";
import Overview from "./pages/Overview.svelte";
import Playground from "./pages/Playground.svelte";
import Queries from "./pages/Queries.svelte";
import Run from "./pages/Run.svelte";
import Schedules from "./pages/Schedules.svelte";
import Traces from "./pages/Traces.svelte";
import Type from "./pages/Type.svelte";
import Types from "./pages/Types.svelte";
import Workflows from "./pages/Workflows.svelte";

export const PAGES = [
  { path: "overview", title: "Overview", letter: "o", view: Overview, icon: "M3 12h4l3-7 4 14 3-7h4" },
  { path: "cluster", title: "Cluster", letter: "m", view: Cluster, icon: "M9 4h6v5H9zM3 15h6v5H3zM15 15h6v5h-6zM12 9v3M6 15v-3h12v3" },
  { path: "types", title: "Types", letter: "t", view: Types, icon: "M4 4h6v6H4zM14 4h6v6h-6zM4 14h6v6H4zM14 14h6v6h-6z" },
  { path: "actors", title: "Actors", letter: "a", view: Actors, icon: "M8 8a4 4 0 1 0 8 0 4 4 0 0 0-8 0M5 20c1-6 13-6 14 0" },
  { path: "workflows", title: "Workflows", letter: "w", view: Workflows, icon: "M4 4h6v6H4zM14 14h6v6h-6zM7 10v7h7" },
  { path: "queries", title: "Queries", letter: "q", view: Queries, icon: "M4 10a6 6 0 1 0 12 0 6 6 0 0 0-12 0M14.5 14.5L20 20" },
  { path: "traces", title: "Calls", letter: "l", view: Traces, icon: "M4 6h7M8 12h9M14 18h6" },
  { path: "schedules", title: "Schedules", letter: "s", view: Schedules, icon: "M4 6h16v14H4zM4 11h16M8 3v4M16 3v4" },
  { path: "channels", title: "Channels", letter: "c", view: Channels, icon: "M5 5a14 14 0 0 1 14 14M5 11a8 8 0 0 1 8 8M5 18v1h1z" },
  { path: "connectors", title: "Connectors", letter: "n", view: Connectors, icon: "M9 3v5M15 3v5M6 8h12v3a6 6 0 0 1-12 0zM12 17v4" },
  { path: "dead-letters", title: "Dead letters", letter: "d", view: DeadLetters, icon: "M3 6h18v13H3zM3 7l9 7 9-7" },
  { path: "hosts", title: "Hosts", letter: "h", view: Hosts, icon: "M4 4h16v7H4zM4 14h16v7H4zM8 7.5h1M8 17.5h1" },
  { path: "playground", title: "Playground", letter: "p", view: Playground, icon: "M7 4l13 8-13 8z" },
];

/** The detail pages, each of which belongs to a menu entry. */
export const DETAILS = [
  { path: "type", under: "types", view: Type },
  { path: "actor", under: "actors", view: Actor },
  { path: "run", under: "workflows", view: Run },
  { path: "connector", under: "connectors", view: Connector },
];
