<script lang="ts">
  import type { Schedule } from "../gen/callboard/control/v1/schedules_pb";
  import { api } from "../lib/api";
  import { linesOf, ruleOf, SPANS, TIMES_MAX, timesOf } from "../lib/calendar";
  import { count, moment } from "../lib/format";
  import { Operation, Pages, poll } from "../lib/live.svelte";
  import { route } from "../lib/route.svelte";
  import { scoped } from "../lib/session.svelte";
  import ActorLink from "../parts/ActorLink.svelte";
  import Field from "../parts/Field.svelte";
  import Outcome from "../parts/Outcome.svelte";
  import Pager from "../parts/Pager.svelte";
  import Panel from "../parts/Panel.svelte";
  import Table from "../parts/Table.svelte";
  import Text from "../parts/Text.svelte";

  const { system } = route;
  const pages = new Pages(() => route.get("prefix"));
  const listed = poll(() => ({ system, namePrefix: route.get("prefix"), pageSize: 20, pageToken: pages.token }), api.schedules.listSchedules, 3_000);
  const schedules = $derived(listed.data?.schedules ?? []);
  const times = poll(
    () => schedules.map(({ name, generation, createdMs, nextMs }) => [name, generation, createdMs, !nextMs]),
    async (_, options) => new Map(await Promise.all(schedules.map(async (it) => [it.name, await timesOf(it, options)] as const))),
    60_000,
  );
  const span = $derived(SPANS.find(({ hours }) => String(hours) === route.get("hours")) ?? SPANS[0]);
  const now = $derived(listed.data ? Date.now() : 0);
  const lines = $derived(now ? linesOf(now, span).filter(({ at }) => place(at) < 94) : []);
  const unread = $derived(!!times.problem || [...(times.data?.values() ?? [])].includes(null));
  const filtered = $derived(route.get("prefix") || pages.number > 1 || listed.data?.nextPageToken);
  const operation = new Operation(listed.refresh);

  /** Returns the horizontal position of a time, as a percentage of the calendar's width. */
  const place = (time: number): number => (time - now) / span.hours / 36_000;

  function strip({ name, nextMs }: Schedule): { marks: number[]; goesOnFrom: number } {
    const all = (times.data?.get(name) ?? (nextMs ? [Number(nextMs)] : [])).map(place);
    return { marks: all.filter((at) => at >= 0 && at <= 100), goesOnFrom: Math.min(all[TIMES_MAX - 1] ?? 100, 100) };
  }

  const steer = (method: "pauseSchedule" | "resumeSchedule" | "triggerSchedule", name: string, resultText: string): Promise<void> =>
    operation.run(async (options) => {
      await api.schedules[method]({ system, name }, options);
      return `${resultText}: ${name}`;
    });
</script>

<div class="filters">
  <Field name="prefix" label="Name begins with" />
  <Field name="hours" label="Calendar" value={String(span.hours)} options={SPANS.map(({ hours, name }) => [String(hours), `Next ${name}`])} />
</div>
<Panel title="Schedules">
  {#snippet tools()}<Pager {pages} next={listed.data?.nextPageToken} loading={listed.loading} />{/snippet}
  <Table
    columns={[["Name"], ["Calls"], ["When"], ["Next", 9, "num"], ["Fired", 4.5, "num"], ["Missed", 4.5, "num"], ["Failed", 4.5, "num"], ["", 11]]}
    rows={listed.data?.schedules}
    key={({ name }) => name}
    source={listed}
    next={listed.data?.nextPageToken}
    empty={scoped(filtered ? "No matching schedules on this page." : "No schedules. Create one with callboard schedule create.")}
  >
    {#snippet cells({ name, spec, paused, nextMs, fired, missed, failed, lastError })}
      <td><Text text={name} /><small class="bad"><Text text={lastError} /></small></td>
      <td><ActorLink actor={spec?.target} /><small class="dim"><Text text={spec?.action} /></small></td>
      <td><Text text={spec && ruleOf(spec)} /><small class="dim"><Text text={spec?.timeZone || (spec?.when.case === "cron" ? "UTC" : "")} /></small></td>
      <td class="num">{#if paused}<span class="badge warn">paused</span>{:else}{nextMs ? moment(nextMs) : "ended"}{/if}</td>
      <td class="num">{count(fired)}</td>
      <td class="num">{count(missed)}</td>
      <td class={["num", failed > 0 && "bad"]}>{count(failed)}</td>
      <td class="do">
        <button class="steady" onclick={() => (paused ? steer("resumeSchedule", name, "Resumed") : steer("pauseSchedule", name, "Paused"))}>
          {paused ? "Resume" : "Pause"}
        </button>
        <button onclick={() => steer("triggerSchedule", name, "Triggered")}>Trigger</button>
      </td>
    {/snippet}
  </Table>
</Panel>
{#if schedules.length}
  <Panel title="Calendar" note={unread ? "Some rows show only the next run. Previewing cron lines requires the role scheduler." : "In this browser's time zone"}>
    <div class="calendar">
      <span></span>
      <div class="scale">{#each lines as { at, label } (at)}<span style:left="{place(at)}%">{label}</span>{/each}</div>
      {#each schedules as schedule (schedule.name)}
        {const { marks, goesOnFrom } = $derived(strip(schedule))}
        <span><Text text={schedule.name} /></span>
        <svg class={schedule.paused ? "paused" : "host"} viewBox="0 0 100 10" preserveAspectRatio="none" role="img">
          <title>{marks.length}{goesOnFrom < 100 ? " and more" : times.data?.get(schedule.name) ? "" : " or more"} in the next {span.name}</title>
          <path class="line" d={lines.map(({ at }) => `M${place(at)} 0v10`).join("")} />
          <rect x={goesOnFrom} y="2.5" width={100 - goesOnFrom} height="5" />
          <path class="mark" d={marks.map((at) => `M${at} 2.5v5`).join("")} />
        </svg>
      {/each}
    </div>
  </Panel>
{/if}
<Outcome {operation} />
