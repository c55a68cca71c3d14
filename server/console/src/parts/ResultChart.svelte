<!-- The chart of a grouped result. Other results have none. -->
<script lang="ts">
  import { amount, plain } from "../lib/format";
  import { marksOverflow } from "../lib/overflow";
  import type { Plan } from "../lib/plan";
  import { chartOf, TONES } from "../lib/result-chart";
  import type { Cells } from "../lib/result-table";
  import Panel from "./Panel.svelte";
  import Text from "./Text.svelte";
  import TimeBars from "./TimeBars.svelte";

  /** `paged` is true if the result has rows on other pages. */
  const { rows, plan, paged }: { rows: Cells[]; plan?: Plan; paged: boolean } = $props();
  let chosen = $state("");
  const chart = $derived(chartOf(rows, plan, chosen));
</script>

{#if chart}
  {const { title, unit, series, groups, low, high, choices, omissions } = $derived(chart)}
  {const percent = (value: number): string => `${(100 * value) / (high - low)}%`}
  <Panel title="Chart" note={plain(title)}>
    {#snippet tools()}
      {#if choices.length > 1}
        <select aria-label="Aggregate" value={choices.includes(chosen) ? chosen : choices[0]} onchange={(event) => (chosen = event.currentTarget.value)}>
          {#each choices as name (name)}<option value={name}>{plain(name) || "All aggregates"}</option>{/each}
        </select>
      {/if}
    {/snippet}
    <p class="legends series">
      {#each series as name, at}<span class="legend {TONES[at]}"><Text text={name} /></span>{/each}
    </p>
    {#if unit}
      <TimeBars {chart} />
    {:else}
      <dl class="bars" {@attach marksOverflow("dt")}>
        {#each groups as { label, values }}
          <div>
            <dt><Text text={label} /></dt>
            <dd>
              {#each series as name, at}
                {const value = $derived(values[at])}
                {#if value !== undefined}
                  <span class="track {TONES[at]}" role="img" aria-label={plain(name)} title={plain(name)}>
                    <i style:left={percent(Math.min(value, 0) - low)} style:width={percent(Math.abs(value))}></i>
                  </span>
                  <span class="num">{amount(value)}</span>
                {/if}
              {/each}
            </dd>
          </div>
        {/each}
      </dl>
    {/if}
    {#if paged || omissions.length}
      <p class="foot warn" role="status">The chart shows only part of the result. {paged ? "Other pages have more rows." : ""} {omissions.join(" ")}</p>
    {/if}
  </Panel>
{/if}
