<!-- The stored records of an actor's turns, newest first. It is hidden if the type records none. -->
<script lang="ts">
  import { api } from "../lib/api";
  import { gist, millis, moment, NOTHING } from "../lib/format";
  import { elements, fields, indented } from "../lib/json";
  import { getCatalog, Pages, poll } from "../lib/live.svelte";
  import { marksOverflow } from "../lib/overflow";
  import { replyText } from "../lib/queries";
  import { link } from "../lib/route.svelte";
  import type { Address, Failure } from "../lib/workflows";
  import Code from "./Code.svelte";
  import Facts from "./Facts.svelte";
  import Pager from "./Pager.svelte";
  import Panel from "./Panel.svelte";
  import Refusal from "./Refusal.svelte";
  import Table from "./Table.svelte";
  import Text from "./Text.svelte";

  interface Call {
    revision: number;
    time: string;
    action: string;
    principal?: string;
    caller?: string;
    requestId: string;
    attempts: number;
    durationMs: number;
    error?: Failure;
    omitted?: string[];
    /** The fields as JSON text, so that the numbers of a payload keep all their digits. */
    texts: Map<string, string>;
  }

  const { actor, newest }: { actor: Address; newest?: bigint } = $props();
  const SIZE = 50;
  const catalog = getCatalog();
  const pages = new Pages();
  // Each record has a revision of its own, so a new record reloads the first page.
  const listed = poll(
    () => ({ before: Number(pages.token) || undefined, newest: pages.token ? 0n : newest }),
    async ({ before }, options) => {
      const argument = { case: "jsonText", value: JSON.stringify({ before, limit: SIZE }) } as const;
      const reply = fields(replyText(await api.gateway.invoke({ actor, action: "$calls", argument }, options)));
      const calls = elements(reply.get("calls")).map((json): Call => ({ ...JSON.parse(json), texts: fields(json) }));
      return { calls, recording: reply.get("recording") === "true", next: reply.get("more") === "true" ? String(calls.at(-1)?.revision) : "" };
    },
  );
  const rows = $derived(listed.data?.calls);
  const isBlank = $derived(!pages.token && !rows?.length);
  let chosen = $state.raw<Call>();
</script>

<!-- Only the reply says whether the type records calls. The other panels already show a denial. -->
{#if listed.data?.recording || !isBlank || (listed.problem && !listed.problem.refused)}
  <Panel
    title="Call history"
    class="capped"
    note={listed.data?.recording === false ? "The type no longer records calls" : "Newest first"}
    empty={isBlank && !listed.problem && "No recorded calls."}
  >
    {#snippet tools()}<Pager {pages} next={listed.data?.next} loading={listed.loading} />{/snippet}
    <Table
      columns={[["Revision", 6], ["Time", 9.5], ["Action"], ["Called by"], ["Request id"], ["Duration", 6, "num"], ["Error"]]}
      {rows}
      key={({ revision }) => revision}
      selected={chosen?.revision}
      source={listed}
      next={listed.data?.next}
      empty="Older calls are no longer stored."
    >
      {#snippet cells(call)}
        {const [type = "", ...key] = $derived(call.caller?.split("/") ?? [])}
        <td><button class="row" aria-label="Show call {call.revision}" onclick={() => (chosen = call)}>{call.revision}</button></td>
        <td class="dim">{moment(Date.parse(call.time))}</td>
        <td><Text text={call.action} /></td>
        <td>
          <!-- A caller in another system begins with that system's name, and gets no link. -->
          {#if catalog.data?.types.some(({ definition }) => definition?.name === type)}
            <a href={link("actor", { type, key: key.join("/") })}><Text text={call.caller} /></a>
          {:else}
            <Text text={call.caller ?? call.principal ?? NOTHING} />
          {/if}
        </td>
        <td class="mono"><Text text={call.requestId} /></td>
        <td class="num">{millis(call.durationMs)}</td>
        <td class="bad"><Text text={call.error ? `${call.error.reason}: ${gist(call.error)}` : ""} /></td>
      {/snippet}
    </Table>
  </Panel>
{/if}
{#if chosen}
  <Panel title="Recorded call" note="Revision {chosen.revision}">
    <div class="scrolls" {@attach marksOverflow()}>
      <Facts
        facts={{
          Action: chosen.action,
          Time: chosen.time,
          Principal: chosen.principal,
          "Calling actor": chosen.caller,
          "Request id": chosen.requestId,
          Attempts: String(chosen.attempts),
          "Too large or not JSON": chosen.omitted?.join(", "),
        }}
      />
      {#if chosen.error}<Refusal problem={chosen.error} />{/if}
    </div>
  </Panel>
  {#each ["Argument", "Reply"] as title (title)}
    {const json = $derived(chosen.texts.get(title.toLowerCase()))}
    {#if json}<Panel {title} class="capped"><Code text={indented(json)} /></Panel>{/if}
  {/each}
{/if}
