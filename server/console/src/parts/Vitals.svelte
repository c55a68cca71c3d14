<!-- The current metrics of a system or of one type. -->
<script lang="ts">
  import type { Point } from "../lib/activity.svelte";
  import { count, micros, NOTHING, rate } from "../lib/format";
  import Tile from "./Tile.svelte";

  const { points }: { points: Point[] } = $props();
  const now = $derived(points.at(-1));
  const series = (field: keyof Point): (number | null)[] => points.map((point) => point[field]);
</script>

<div class="tiles">
  <Tile label="Turns" value={rate(now?.turns)} note="per second" series={series("turns")} />
  <Tile label="Failures" value={rate(now?.failures)} note="per second" series={series("failures")} tone="fail" />
  <Tile label="In the host, p50" value={micros(now?.p50)} series={series("p50")} />
  <Tile label="In the host, p99" value={micros(now?.host)} series={series("host")} />
  <Tile label="Backlog" value={now ? count(now.backlog ?? 0) : NOTHING} note="calls" series={series("backlog")} tone="wait" />
  <Tile label="In memory" value={now ? count(now.active ?? 0) : NOTHING} note="actors" series={series("active")} tone="commit" />
</div>
