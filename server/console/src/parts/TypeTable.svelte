<!-- A table of actor types with their current activity. -->
<script lang="ts">
  import type { TypeActivity } from "../gen/callboard/control/v1/insight_pb";
  import { backlogOf, type watchActivity } from "../lib/activity.svelte";
  import { count, micros, rate } from "../lib/format";
  import { link } from "../lib/route.svelte";
  import { scoped } from "../lib/session.svelte";
  import Table from "./Table.svelte";

  interface Props {
    activity: ReturnType<typeof watchActivity>;
    rows: TypeActivity[] | undefined;
    /** If true, adds the columns that fit on a full-width page. */
    wide?: boolean;
    next?: string;
    cut?: string | false;
  }
  const { activity, rows, wide = false, next, cut }: Props = $props();
  const more: [string, number, "num"][] = [["Wait p99", 6, "num"], ["Commit p99", 7, "num"], ["In memory", 6.5, "num"], ["Stuck", 4.5, "num"], ["Sessions", 6, "num"]];
</script>

<Table
  columns={[["Type"], ["Turns/s", 5, "num"], ["Failures/s", 6, "num"], ["Backlog", 5.5, "num"], ["Host p99", 6, "num"], ...(wide ? more : [])]}
  {rows}
  key={({ type }) => type}
  source={activity.polled}
  {next}
  {cut}
  empty={scoped(activity.polled.data?.types.length ? "No type matches." : "No types. They appear when a host registers them.")}
>
  {#snippet cells(row)}
    {const now = $derived(activity.pointsOf(row.type).at(-1))}
    <td><a href={link("type", { type: row.type })}>{row.type}</a></td>
    <td class="num">{rate(now?.turns)}</td>
    <td class={["num", !!now?.failures && "bad"]}>{rate(now?.failures)}</td>
    <td class="num">{count(backlogOf(row))}</td>
    <td class="num">{micros(now?.host)}</td>
    {#if wide}
      <td class="num">{micros(now?.wait)}</td>
      <td class="num">{micros(now?.commit)}</td>
      <td class="num">{count(row.active)}</td>
      <td class={["num", row.stuck > 0 && "bad"]}>{count(row.stuck)}</td>
      <td class={["num", !row.sessions && "bad"]}>{count(row.sessions)}</td>
    {/if}
  {/snippet}
</Table>
