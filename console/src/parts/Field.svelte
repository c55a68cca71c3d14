<!-- A field whose value stands in the page's address, so that a link brings it back. -->
<script lang="ts">
  import { plain } from "../lib/format";
  import { route } from "../lib/route.svelte";

  interface Props {
    name: string;
    label: string;
    /** Values with their names make it a choice. */
    options?: [value: string, label: string][];
    value?: string;
    placeholder?: string;
    /** Other fields, which lose their meaning when this one changes. */
    clears?: Record<string, string>;
    /** Takes a text when it is whole, not while it is typed. */
    whole?: boolean;
  }
  const { name, label, options, value, placeholder, clears, whole = false }: Props = $props();
  const current = $derived(value ?? route.get(name));
  let timer: ReturnType<typeof setTimeout> | undefined;

  function set({ currentTarget: { value } }: { currentTarget: { value: string } }, afterMs = 0): void {
    clearTimeout(timer);
    if (afterMs) timer = setTimeout(() => set({ currentTarget: { value } }), afterMs);
    else route.amend({ ...clears, [name]: value });
  }

  $effect(() => () => clearTimeout(timer));
</script>

<label class="field">
  <span>{label}</span>
  {#if options}
    <select aria-label={label} value={current} onchange={set}>
      {#if !options.some(([it]) => it === current)}<option value={current}>{plain(current)}</option>{/if}
      {#each options as [it, text] (it)}<option value={it}>{plain(text)}</option>{/each}
    </select>
  {:else}
    <input type="search" value={current} {placeholder} spellcheck="false" autocapitalize="off" onchange={set} oninput={(event) => whole || set(event, 200)} />
  {/if}
</label>
