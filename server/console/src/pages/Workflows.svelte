<!-- A live list of a workflow's runs, newest first. -->
<script lang="ts">
  import { api } from "../lib/api";
  import { moment } from "../lib/format";
  import { follow, getCatalog, Pages } from "../lib/live.svelte";
  import { pageOf, type ResultPage } from "../lib/queries";
  import { link, route } from "../lib/route.svelte";
  import { scoped } from "../lib/session.svelte";
  import { isWorkflow, STATUSES } from "../lib/workflows";
  import Field from "../parts/Field.svelte";
  import Pager from "../parts/Pager.svelte";
  import Panel from "../parts/Panel.svelte";
  import Table from "../parts/Table.svelte";
  import Text from "../parts/Text.svelte";

  // The declared query `runs` cannot list several statuses.
  const sql = "SELECT _key, status, startedAt, finishedAt, failing WHERE status IN :statuses ORDER BY startedAt DESC";
  const option = (name: string): [string, string] => [name, name];
  const catalog = getCatalog();
  const names = $derived(catalog.data?.types.filter(isWorkflow).map(({ definition }) => definition?.name ?? ""));
  const type = $derived(route.get("type") || (names?.[0] ?? ""));
  const status = $derived(route.get("status"));
  const pages = new Pages(() => [type, status]);
  const call = $derived.by(() => {
    const value = JSON.stringify({ sql, parameters: { statuses: status ? [status] : Object.keys(STATUSES) }, ...JSON.parse(pages.token || "{}") });
    return type ? { actor: { system: route.system, type }, action: "$query", argument: { case: "jsonText", value } as const } : undefined;
  });
  let watched = $state.raw<ResultPage>();
  const stream = follow(
    () => call && { call },
    api.gateway.streamAction,
    ({ item }) => {
      if (item.case === "message") watched = pageOf(item.value, watched);
    },
  );
  const page = $derived(stream.live ? watched : undefined);
</script>

<div class="filters">
  <Field name="type" label="Workflow" value={type} options={names?.map(option)} />
  <Field name="status" label="Status" options={[["", "Any"], ...Object.keys(STATUSES).map(option)]} />
  <Field name="key" label="Run id" />
  {#if type && route.get("key")}<a class="button" href={link("run", { type, key: route.get("key") })}>Open</a>{/if}
</div>
<Panel title="Runs" class="tall" note="Newest first">
  {#snippet tools()}<Pager {pages} next={page?.next} />{/snippet}
  <Table
    columns={[["Run"], ["Status", 13], ["Started", 10], ["Finished", 10]]}
    rows={page?.rows.map((row): { key: string; status: string; startedAt: number; finishedAt: number; failing?: boolean } => JSON.parse(row))}
    key={({ key }) => key}
    source={type ? { problem: stream.problem, loading: !page } : catalog}
    next={page?.next}
    empty={scoped(type ? "No runs match." : "No workflows. They appear when a host registers them.")}
  >
    {#snippet cells(run)}
      <td><a href={link("run", { type, key: run.key })}><Text text={run.key} /></a></td>
      <td><span class={["badge", STATUSES[run.status]]}>{run.status}</span>{#if run.failing}{" "}<span class="badge bad">failing</span>{/if}</td>
      <td class="dim">{moment(run.startedAt)}</td>
      <td class="dim">{moment(run.finishedAt)}</td>
    {/snippet}
  </Table>
</Panel>
