<!-- The shards of one type from left to right, with one row per node that marks the shards it owns. -->
<script lang="ts">
  import { api } from "../lib/api";
  import { counted } from "../lib/format";
  import { poll } from "../lib/live.svelte";
  import { link, route } from "../lib/route.svelte";
  import Refusal from "./Refusal.svelte";

  const { type, nodes, view }: { type: string; nodes: bigint[]; view: bigint } = $props();
  // Reload only when the cluster view changes, because shard owners cannot change at any other time.
  const described = poll(() => view, (_, options) => api.types.getActorType({ system: route.system, type }, options));
  const shards = $derived(described.data?.shards ?? []);
  const orphans = $derived(shards.filter(({ nodeId }) => !nodeId).length);
  const cell = $derived(shards.length > 128 ? 1 : 1 - shards.length / 400);
</script>

<div class="map" role="group" aria-label="Shards of {type}">
  <p>
    <a href={link("type", { type })}>{type}</a>
    {#if described.data}<span class="dim">{counted(shards.length, "shard")}</span>{/if}
    {#if orphans}<span class="bad">{orphans} without an owner</span>{/if}
  </p>
  {#if described.problem}<Refusal problem={described.problem} />{/if}
  {#each described.data ? nodes : [] as node (node)}
    {const owned = $derived(shards.filter(({ nodeId }) => nodeId === node))}
    <span class="dim">Node {node}</span>
    <svg class="node{node % 6n}" viewBox="0 0 {shards.length || 1} 1" preserveAspectRatio="none" role="img">
      <title>Node {node}: {owned.map(({ shard }) => shard).join(", ") || "none"}</title>
      <path d={owned.map(({ shard }) => `M${shard} 0h${cell}v1h${-cell}`).join("")} />
    </svg>
    <span class="num">{owned.length}</span>
  {/each}
</div>
