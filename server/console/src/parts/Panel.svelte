<script lang="ts">
  import type { Snippet } from "svelte";

  interface Props {
    title: string;
    note?: string;
    class?: string;
    /** Collapses the panel to one line with this text. */
    empty?: string | false;
    tools?: Snippet;
    children: Snippet;
  }
  const { title, note, class: kind, empty, tools, children }: Props = $props();
</script>

<section class={["panel", empty ? "collapsed" : kind]} aria-label={title}>
  <div class="head">
    <h2>{title}</h2>
    <span class="note" title={empty || note}>{empty || note}</span>
    {#if !empty}{@render tools?.()}{/if}
  </div>
  {#if !empty}{@render children()}{/if}
</section>
