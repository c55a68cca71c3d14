<!-- An input whose value is stored in the URL, so that links restore it. -->
<script lang="ts">
  import { plain } from "../lib/format";
  import { route } from "../lib/route.svelte";

  interface Props {
    name: string;
    label: string;
    /** If set, the field is a drop-down with these options. */
    options?: [value: string, label: string][];
    value?: string;
    placeholder?: string;
    /** Other URL parameters to reset when this field changes. */
    clears?: Record<string, string>;
    /** If true, the value is applied on Enter or blur instead of while typing. */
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
