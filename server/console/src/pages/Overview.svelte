<script lang="ts">
  import { NodeState } from "../gen/callboard/control/v1/control_pb";
  import { watchActivity } from "../lib/activity.svelte";
  import { alertsOf, FAILURES_MAX, gapsOf, isUnconfirmed } from "../lib/alerts";
  import { api } from "../lib/api";
  import { readVisibleConnectors } from "../lib/connectors";
  import { counted, micros, rate } from "../lib/format";
  import { getCatalog, poll } from "../lib/live.svelte";
  import { marksOverflow } from "../lib/overflow";
  import { link, route } from "../lib/route.svelte";
  import { scoped, session } from "../lib/session.svelte";
  import Chart from "../parts/Chart.svelte";
  import Panel from "../parts/Panel.svelte";
  import Text from "../parts/Text.svelte";
  import TypeTable from "../parts/TypeTable.svelte";
  import Vitals from "../parts/Vitals.svelte";

  const BUSIEST_MAX = 6;
  const { system } = route;
  const catalog = getCatalog();
  const activity = watchActivity();
  const cluster = poll(() => ({}), api.node.getHealth, 5_000);
  const failures = poll(() => ({ system, limit: FAILURES_MAX }), api.insight.listFailures, 5_000);
  const letters = poll(() => ({ system, pageSize: 1 }), api.deadLetters.listDeadLetters, 15_000);
  const connectors = poll(() => true, (_, options) => readVisibleConnectors(options), ({ denied }) => (denied ? 0 : 5_000));

  const reading = $derived(activity.polled.data);
  const points = $derived(activity.pointsOf(""));
  const sources = { cluster, activity: activity.polled, failures, letters, connectors };
  const alerts = $derived(alertsOf(sources, catalog.data?.types));
  const gaps = $derived(gapsOf(sources));
  const complete = $derived(!gaps.length && !session.staleSince && Object.values(sources).every(({ data }) => data));
  const nodes = $derived(cluster.data?.status?.nodes);
  const up = $derived(nodes?.filter(({ state, unresponsive }) => state === NodeState.UP && !unresponsive).length);
  // Sort by total turns, which gives a more stable order than the current rate.
  const busiest = $derived(
    reading?.types
      .map((type) => ({ type, turns: type.actions.reduce((sum, { host }) => sum + Number(host?.count ?? 0), 0) }))
      .sort((a, b) => b.turns - a.turns)
      .slice(0, BUSIEST_MAX)
      .map(({ type }) => type),
  );
  const quieter = $derived((reading?.types.length ?? 0) - BUSIEST_MAX);
</script>

<Vitals {points} />
<div class="pair">
  <Chart title="Turns per second" {points} lines={[["turns", "host"], ["failures", "fail"]]} format={rate} />
  <Chart title="p99" {points} lines={[["wait", "wait"], ["host", "host"], ["commit", "commit"]]} format={micros} />
</div>
<div class="pair first">
  <Panel title="Alerts" class="fixed">
    {#snippet tools()}
      {#if nodes}
        <a href={link("cluster")}>{up} of {counted(nodes.length, "node")} {cluster.data && isUnconfirmed(cluster.data) ? "confirmed" : "up"}</a>
      {/if}
    {/snippet}
    <div class="alerts" {@attach marksOverflow("a")}>
      {#each alerts as { level, title, detail, href } (title)}
        <a class={level} {href}><b><Text text={title} /></b><span class="dim"><Text text={detail} /></span></a>
      {:else}
        {#if complete}<p class="empty">{scoped("No alerts. Failures raise alerts for 15 minutes, or until their node restarts.")}</p>{/if}
        {#if session.staleSince}<p class="empty">Not known: some checks are out of date.</p>{/if}
      {/each}
      {#each gaps as gap (gap)}<p class="gap dim"><Text text={gap} /></p>{/each}
    </div>
  </Panel>
  <Panel title="Busiest types" class="fixed">
    {#snippet tools()}<a href={link("types")}>All types</a>{/snippet}
    <TypeTable {activity} rows={busiest} cut={quieter > 0 && `The Types page has ${counted(quieter, "more type")}.`} />
  </Panel>
</div>
