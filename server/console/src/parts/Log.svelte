<!-- The entries of an actor's log, newest first. -->
<script lang="ts">
  import { api } from "../lib/api";
  import { moment } from "../lib/format";
  import { elements, fields, indented } from "../lib/json";
  import { Pages, poll } from "../lib/live.svelte";
  import { replyText } from "../lib/queries";
  import Code from "./Code.svelte";
  import Pager from "./Pager.svelte";
  import Panel from "./Panel.svelte";
  import Table from "./Table.svelte";
  import Text from "./Text.svelte";

  interface Entry {
    position: string;
    timeMs: number;
    value: string;
  }

  const { actor, newest }: { actor: { system: string; type: string; key: string }; newest?: bigint } = $props();
  const SIZE = 50;
  const pages = new Pages();
  // An append changes the actor's revision, which reloads the first page.
  const listed = poll(
    () => ({ before: pages.token || "0", newest: pages.token ? 0n : newest }),
    async ({ before }, options) => {
      const argument = { case: "jsonText", value: `{"before":${before},"limit":${SIZE},"newestFirst":true}` } as const;
      const reply = fields(replyText(await api.gateway.invoke({ actor, action: "$log", argument }, options)));
      const entries = elements(reply.get("entries")).map(entryOf);
      return { entries, next: reply.get("more") === "true" ? entries.at(-1)?.position : "" };
    },
  );
  const rows = $derived(listed.data?.entries);
  let chosen = $state.raw<Entry>();

  function entryOf(json: string): Entry {
    const { position = "", time = "", value = "null", contentType, data } = Object.fromEntries(fields(json));
    const opaque = value === "null" && data && `{"contentType":${contentType},"data":${data}}`;
    return { position, timeMs: Date.parse(time.slice(1, -1)), value: opaque || value };
  }
</script>

<Panel title="Log" class="capped" note="Newest first" empty={!pages.token && !listed.problem && !rows?.length && (rows ? "No entries." : "Not loaded")}>
  {#snippet tools()}<Pager {pages} next={listed.data?.next} loading={listed.loading} />{/snippet}
  <Table
    columns={[["Position", 7], ["Time", 10], ["Value"]]}
    {rows}
    key={({ position }) => position}
    selected={chosen?.position}
    source={listed}
    next={listed.data?.next}
    empty="Older entries are no longer stored."
  >
    {#snippet cells(entry)}
      <td><button class="row" aria-label="Show entry {entry.position}" onclick={() => (chosen = entry)}>{entry.position}</button></td>
      <td class="dim">{moment(entry.timeMs)}</td>
      <td class="mono"><Text text={entry.value} /></td>
    {/snippet}
  </Table>
</Panel>
{#if chosen}<Panel title="Log entry" class="capped" note="Position {chosen.position}"><Code text={indented(chosen.value)} /></Panel>{/if}
