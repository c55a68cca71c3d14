<script lang="ts">
  import type { Snippet } from "svelte";

  interface Props {
    title: string;
    note?: string;
    class?: string;
    tools?: Snippet;
    children: Snippet;
  }
  const { title, note, class: kind, tools, children }: Props = $props();
</script>

<section class={["panel", kind]} aria-label={title}>
  <div class="head">
    <h2>{title}</h2>
    <span class="note" title={note}>{note}</span>
    {@render tools?.()}
  </div>
  {@render children()}
</section>
