<script lang="ts">
  import { watchActivity } from "../lib/activity.svelte";
  import { counted, unresponsiveNote } from "../lib/format";
  import { Pages } from "../lib/live.svelte";
  import { route } from "../lib/route.svelte";
  import Field from "../parts/Field.svelte";
  import Pager from "../parts/Pager.svelte";
  import Panel from "../parts/Panel.svelte";
  import TypeTable from "../parts/TypeTable.svelte";

  const activity = watchActivity();
  const wanted = $derived(route.get("name").toLowerCase());
  const pages = new Pages(() => wanted);
  const reading = $derived(activity.polled.data);
  const types = $derived(reading?.types.filter(({ type }) => type.toLowerCase().includes(wanted)) ?? []);
  const page = $derived(pages.of(types, 50));
</script>

<div class="filters"><Field name="name" label="Name contains" /></div>
<Panel title="Types" note={reading && (unresponsiveNote(reading.silentNodes) || counted(types.length, "type"))}>
  {#snippet tools()}<Pager {pages} next={page.next} />{/snippet}
  <TypeTable {activity} rows={page.rows} next={page.next} wide />
</Panel>
