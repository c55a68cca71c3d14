<!-- Lines over time. The legend has the values under the pointer, or the newest. -->
<script lang="ts">
  import UPlot from "uplot";
  import { untrack } from "svelte";

  import type { Point } from "../lib/activity.svelte";
  import { clock } from "../lib/format";
  import Panel from "./Panel.svelte";

  interface Props {
    title: string;
    points: Point[];
    /** Each with the name of its colour. */
    lines: [field: keyof Point, tone: string][];
    format: (value?: number | null) => string;
  }
  const { title, points, lines, format }: Props = $props();
  const HEIGHT = 204;
  let width = $state(0);
  let pointed = $state<number | null>();
  let plot = $state.raw<UPlot>();
  const shown = $derived(points[pointed ?? points.length - 1]);

  function draw(element: HTMLElement): () => void {
    const style = getComputedStyle(element);
    const colour = (tone: string): string => style.getPropertyValue(`--${tone}`);
    // Both themes take these, so that a canvas need not follow a change.
    const axis = { stroke: "#7f8596", font: `11px ${style.fontFamily}`, ticks: { show: false }, grid: { stroke: "#7f859626", width: 1 } };
    // Without its dot, a lone turn of a quiet system would draw nothing.
    const series = (stroke: string): UPlot.Series => ({ stroke, width: 1.75, points: { show: true, size: 3, width: 0, fill: stroke } });
    const options: UPlot.Options = {
      width: element.clientWidth,
      height: HEIGHT,
      padding: [12, 28, 0, 0],
      legend: { show: false },
      cursor: { y: false, drag: { x: false, y: false } },
      hooks: { setCursor: [({ cursor }) => (pointed = cursor.idx)] },
      scales: {
        x: { time: false, range: (_, from, to) => (to ? [Math.min(from, to - 20), to] : [Date.now() / 1e3 - 20, Date.now() / 1e3]) },
        y: { range: (_, __, to) => [0, Math.max(to * 1.15 || 0, 1)] },
      },
      axes: [
        { ...axis, size: 26, space: 90, incrs: [5, 10, 15, 30, 60, 120, 300], grid: { show: false }, values: (_, times) => times.map((time) => clock(time * 1e3)) },
        { ...axis, size: 62, space: 32, values: (_, values) => values.map((value) => (value ? format(value) : "0")) },
      ],
      series: [{}, ...lines.map(([, tone]) => series(colour(tone)))],
    };
    const made = (plot = new UPlot(options, [[], ...lines.map(() => [])], element));
    return () => made.destroy();
  }

  $effect(() => plot?.setData([points.map(({ seconds }) => seconds), ...lines.map(([field]) => points.map((point) => point[field]))]));
  $effect(() => {
    if (width) plot?.setSize({ width, height: HEIGHT });
  });
</script>

<Panel {title}>
  {#snippet tools()}
    <span class="legends">
      {#each lines as [field, tone] (field)}<span class="legend {tone}">{field} <b>{format(shown?.[field])}</b></span>{/each}
    </span>
  {/snippet}
  <div class="chart" role="img" aria-label={title} bind:clientWidth={width} {@attach (element) => untrack(() => draw(element))}></div>
</Panel>
