<!-- Selects a type, by default the first. A user who may not list types gets a text input instead. -->
<script lang="ts">
  import { getCatalog } from "../lib/live.svelte";
  import { route } from "../lib/route.svelte";
  import Field from "./Field.svelte";

  const { clears }: { clears?: Record<string, string> } = $props();
  const catalog = getCatalog();
  const types = $derived(catalog.data?.types.filter(({ system }) => system === route.system) ?? []);
  const names = $derived(types.map(({ definition }) => definition?.name ?? ""));

  $effect(() => {
    if (names[0] && !route.get("type")) route.amend({ type: names[0] });
  });
</script>

<Field name="type" label="Type" {clears} options={catalog.problem?.refused ? undefined : names.map((name) => [name, name])} />
