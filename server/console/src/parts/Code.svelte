<!-- Shows multi-line text. Long text is split into parts. -->
<script lang="ts">
  import { plain } from "../lib/format";
  import { marksOverflow } from "../lib/overflow";

  const { text, colours = true }: { text: string; colours?: boolean } = $props();
  const PART = 20_000;
  let wanted = $state(0);
  const parts = $derived(Math.ceil(text.length / PART));
  const part = $derived(Math.max(0, Math.min(wanted, parts - 1)));
  /** Returns the offset of a part, moved to the next line start if there is one nearby. */
  const start = (at: number): number => at && at * PART + text.slice(at * PART, at * PART + 500).indexOf("\n") + 1;
  const shown = $derived(plain(text.slice(start(part), start(part + 1)), "\n\t"));
  /** The text split for highlighting. Odd indexes hold strings and other literals. */
  const pieces = $derived(colours ? shown.split(/("[^"\\\n]*(?:\\.[^"\\\n]*)*":?|(?<= )(?:-?\d[\d.eE+-]*|true|false|null)\b)/) : [shown]);

  function download(): void {
    const href = URL.createObjectURL(new Blob([text], { type: "application/octet-stream" }));
    Object.assign(document.createElement("a"), { href, download: "value.txt" }).click();
    setTimeout(() => URL.revokeObjectURL(href), 60_000);
  }
</script>

<!-- svelte-ignore a11y_no_noninteractive_tabindex (it scrolls) -->
<pre tabindex="0" {@attach marksOverflow()}>{#each pieces as piece, at}{#if at % 2}<span class={piece.endsWith(":") ? "name" : piece[0] === '"' ? "string" : "number"}>{piece}</span>{:else}{piece}{/if}{/each}</pre>
{#if parts > 1}
  <div class="foot">
    <span class="note">Part {part + 1} of {parts}</span>
    <button class="square" aria-label="Previous part" aria-disabled={part === 0} onclick={() => (wanted = part - 1)}>‹</button>
    <button class="square" aria-label="Next part" aria-disabled={part === parts - 1} onclick={() => (wanted = part + 1)}>›</button>
    <button onclick={download}>Download</button>
  </div>
{/if}
