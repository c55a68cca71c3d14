<!-- The buckets of a grouped result on a time axis. A bucket without a row is a gap. -->
<script lang="ts">
  import { valueTicks } from "../lib/axis";
  import { amount, plain, roughAmount } from "../lib/format";
  import { type ChartData, type Group, TONES } from "../lib/result-chart";

  const { chart }: { chart: ChartData } = $props();
  const { groups, series, low, high, title } = $derived(chart);
  /** The edges of the plot in pixels; the labels of the axes are outside. */
  const [LEFT, TOP, BOTTOM] = [56, 14, 178];
  const [BAR_WIDTH_MIN, BAR_WIDTH_MAX, LETTER_WIDTH] = [3, 48, 8];
  let width = $state(0);

  const right = $derived(Math.max(width - 44, LEFT + 1));
  const slot = $derived((right - LEFT) / ((groups.at(-1)?.position ?? 0) + 1));
  const bar = $derived(Math.min((slot * 0.8) / series.length, BAR_WIDTH_MAX));
  const x = ({ position }: Group): number => LEFT + (position + 0.5) * slot;
  const y = (value: number): number => BOTTOM - ((value - low) / (high - low)) * (BOTTOM - TOP);
  const wholeNumbers = $derived(groups.every(({ values }) => values.every((value = 0) => Number.isInteger(value))));

  const labelled = $derived.by(() => {
    let free = -Infinity;
    return groups.filter((group) => x(group) >= free && (free = x(group) + (group.label.length + 1) * LETTER_WIDTH));
  });

  const summary = ({ label, values }: Group): string =>
    [label, ...series.flatMap((name, at) => (values[at] === undefined ? [] : `${plain(name)}: ${amount(values[at])}`))].join("\n");

  /** Returns the SVG path of a series: its bars, or a line if the bars would be too narrow to tell apart. */
  function path(at: number): string {
    const segments = groups.map((group, index) => {
      const value = group.values[at];
      if (value === undefined) return "";
      // A zero gets a thin bar, so that it differs from a gap.
      if (bar >= BAR_WIDTH_MIN) return `M${x(group) + (at + 0.5 - series.length / 2) * bar} ${y(0)}v${y(value) - y(0) || -1}`;
      const before = groups[index - 1];
      const joined = before?.values[at] !== undefined && group.position - before.position <= 1;
      return `${joined ? "L" : "M"}${x(group)} ${y(value)}h0`;
    });
    return segments.join("");
  }
</script>

<div class="chart buckets" role="img" aria-label="{plain(title)}, from {groups[0]?.label} to {groups.at(-1)?.label}. The table has the values." bind:clientWidth={width}>
  <svg>
    {#each valueTicks(low, high, wholeNumbers ? 1 : 0) as value}
      <path class="grid" d="M{LEFT} {y(value)}H{right}" />
      <text x={LEFT - 6} y={y(value) + 4} text-anchor="end">{roughAmount(value)}</text>
    {/each}
    {#each labelled as group}
      <path class="grid" d="M{x(group)} {BOTTOM}v5" />
      <text x={x(group)} y={BOTTOM + 18} text-anchor="middle">{group.label}</text>
    {/each}
    {#each series, at}
      <path class={[TONES[at], bar >= BAR_WIDTH_MIN && "bar"]} d={path(at)} stroke-width={Math.max(bar - 1, 2.5)} />
    {/each}
    {#each groups as group}<rect x={x(group) - slot / 2} y={TOP} width={slot} height={BOTTOM - TOP}><title>{summary(group)}</title></rect>{/each}
  </svg>
</div>
