<!-- A metric with a sparkline of its last 60 values. -->
<script lang="ts">
  interface Props {
    label: string;
    value: string;
    note?: string;
    series: (number | null)[];
    tone?: string;
  }
  const { label, value, note = "", series, tone = "host" }: Props = $props();
  const points = $derived(series.slice(-60).filter((point) => point !== null));
  const top = $derived(Math.max(...points) || 1);
  const line = $derived(points.map((point, at) => `${(at * 100) / (points.length - 1)},${30 - (point / top) * 26}`).join(" "));
</script>

<div class="tile {tone}" role="group" aria-label={label}>
  <span class="dim">{label}</span>
  <p><b>{value}</b> <span class="dim">{note}</span></p>
  <svg viewBox="0 0 100 32" preserveAspectRatio="none" aria-hidden="true">
    {#if points.length > 1}<polygon points="0,32 {line} 100,32" /><polyline points={line} />{/if}
  </svg>
</div>
