<!-- Shows a payload: an argument, a reply, a message or a state. -->
<script lang="ts">
  import { untrack } from "svelte";

  import type { Payload } from "../gen/callboard/type/v1/type_pb";
  import { getCatalog } from "../lib/live.svelte";
  import { textOf } from "../lib/payload";
  import Code from "./Code.svelte";
  import Text from "./Text.svelte";

  const { payload, brief = false, none = "No value" }: { payload?: Payload; brief?: boolean; none?: string } = $props();
  const catalog = getCatalog();
  const known = $derived(!!catalog.data);
  let text = $state<string>();

  $effect(() => {
    let current = true;
    // Do not track the type list: every poll replaces it, which would decode a large payload again.
    void textOf(payload, known ? untrack(() => catalog.data?.types) : []).then((read) => current && (text = read));
    return () => (current = false);
  });
</script>

{#if brief}
  <Text text={text?.slice(0, 600).replace(/\n */g, " ")} />
{:else if text}
  <Code {text} />
{:else}
  <p class="empty">{text === "" ? none : ""}</p>
{/if}
