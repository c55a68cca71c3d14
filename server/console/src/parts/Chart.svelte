<!-- A time series chart. The legend shows the values under the pointer, or else the newest values. -->
<script lang="ts">
  import type { Point } from "../lib/activity.svelte";
  import { ticks, valueTicks } from "../lib/axis";
  import { clock } from "../lib/format";
  import Panel from "./Panel.svelte";

  interface Props {
    title: string;
    points: Point[];
    /** The fields to plot, each with the name of its colour. */
    lines: [field: keyof Point, tone: string][];
    format: (value?: number | null) => string;
  }
  const { title, points, lines, format }: Props = $props();
  /** The edges of the plot in pixels; the labels of the axes are outside. */
  const [LEFT, TOP, BOTTOM] = [62, 12, 178];
  const SECONDS_MIN = 20;
  let width = $state(0);
  let pointerX = $state<number>();

  const right = $derived(Math.max(width - 28, LEFT + 1));
  const to = $derived(points.at(-1)?.seconds ?? Date.now() / 1e3);
  const from = $derived(Math.min(points[0]?.seconds ?? to, to - SECONDS_MIN));
  const highest = $derived(Math.max(1, ...points.flatMap((point) => lines.map(([field]) => (point[field] ?? 0) * 1.15))));
  const x = (seconds: number): number => LEFT + ((seconds - from) / (to - from)) * (right - LEFT);
  const y = (value: number): number => BOTTOM - (value / highest) * (BOTTOM - TOP);

  const times = $derived(ticks(from, to, [5, 10, 15, 30, 60, 120, 300], (right - LEFT) / 90));
  const values = $derived(valueTicks(0, highest));

  const pointed = $derived.by(() => {
    if (pointerX === undefined) return undefined;
    const distance = ({ seconds }: Point): number => Math.abs(x(seconds) - (pointerX ?? 0));
    return points.toSorted((a, b) => distance(a) - distance(b))[0];
  });

  /**
   * Returns the SVG path of one field, with a gap at each unknown value. With `dots`, the path has a dot for each point
   * instead of a line, so that a point between two gaps is visible too.
   */
  function path(field: keyof Point, dots = false): string {
    const segments = points.map((point, at) => {
      const value = point[field];
      if (value === null) return "";
      return `${dots || points[at - 1]?.[field] == null ? "M" : "L"}${x(point.seconds)} ${y(value)}${dots ? "h0" : ""}`;
    });
    return segments.join("");
  }
</script>

<Panel {title}>
  {#snippet tools()}
    <span class="legends">
      {#each lines as [field, tone] (field)}
        <span class="legend {tone}">{field} <b>{format((pointed ?? points.at(-1))?.[field])}</b></span>
      {/each}
    </span>
  {/snippet}
  <div
    class="chart"
    role="img"
    aria-label={title}
    bind:clientWidth={width}
    onpointermove={({ offsetX }) => (pointerX = offsetX)}
    onpointerleave={() => (pointerX = undefined)}
  >
    <svg>
      {#each values as value (value)}
        <path class="grid" d="M{LEFT} {y(value)}H{right}" />
        <text x={LEFT - 6} y={y(value) + 4} text-anchor="end">{value ? format(value) : "0"}</text>
      {/each}
      {#each times as time (time)}<text x={x(time)} y={BOTTOM + 18} text-anchor="middle">{clock(time * 1e3)}</text>{/each}
      {#if pointed}<path class="grid" d="M{x(pointed.seconds)} {TOP}V{BOTTOM}" />{/if}
      {#each lines as [field, tone] (field)}
        <path class={tone} d={path(field)} stroke-width="1.75" />
        <path class={tone} d={path(field, true)} stroke-width="3" />
      {/each}
    </svg>
  </div>
</Panel>
