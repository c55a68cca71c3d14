<script lang="ts">
  import type { DeadLetter } from "../gen/callboard/control/v1/dead_letters_pb";
  import { api } from "../lib/api";
  import { PERIODS, selectionOf } from "../lib/dead-letters";
  import { counted, gist, moment } from "../lib/format";
  import { Operation, getCatalog, Pages, poll } from "../lib/live.svelte";
  import { marksOverflow } from "../lib/overflow";
  import { route } from "../lib/route.svelte";
  import { scoped } from "../lib/session.svelte";
  import ActorLink from "../parts/ActorLink.svelte";
  import BulkDeadLetters from "../parts/BulkDeadLetters.svelte";
  import Code from "../parts/Code.svelte";
  import Confirm from "../parts/Confirm.svelte";
  import Facts from "../parts/Facts.svelte";
  import Field from "../parts/Field.svelte";
  import Outcome from "../parts/Outcome.svelte";
  import Pager from "../parts/Pager.svelte";
  import Panel from "../parts/Panel.svelte";
  import Table from "../parts/Table.svelte";
  import Text from "../parts/Text.svelte";
  import Value from "../parts/Value.svelte";

  const catalog = getCatalog();
  const names = $derived(catalog.data?.types.map(({ definition }) => definition?.name ?? "") ?? []);
  const types = $derived<[string, string][]>([["", "All"], ...names.map((name): [string, string] => [name, name])]);
  const selection = $derived(selectionOf(route));
  const pages = new Pages(() => selection.request);
  const listed = poll(() => ({ ...selection.request, pageSize: 25, pageToken: pages.token }), api.deadLetters.listDeadLetters, 10_000);
  const empty = $derived.by(() => {
    if (listed.data?.nextPageToken) return "None on this page; the next page may have some.";
    if (pages.number > 1) return "No more dead letters.";
    return scoped(selection.conditions.length ? "No dead letter matches the filter." : "No dead letters are stored.");
  });
  const operation = new Operation(listed.refresh);
  let wanted = $state<string>();
  const chosen = $derived(listed.data?.letters.find(({ id }) => id === wanted));

  const settle = (method: "retryDeadLetter" | "dropDeadLetter", { id }: DeadLetter, resultText: string): Promise<void> =>
    operation.run(async (options) => {
      await api.deadLetters[method]({ id }, options);
      return resultText;
    });
</script>

<div class="filters narrow">
  <Field name="type" label="From type" options={types} />
  <Field name="target" label="To type" options={types} />
  <Field name="action" label="Action" placeholder="any" whole />
  <Field name="channel" label="Channel" placeholder="any" whole />
  <Field name="reason" label="Error reason" placeholder="any" whole />
  <Field name="hours" label="Failed at" options={PERIODS} />
</div>
<BulkDeadLetters {selection} done={listed.refresh} />
<div class="pair uneven">
  <Panel title="Dead letters" class="tall" note="Oldest first">
    {#snippet tools()}<Pager {pages} next={listed.data?.nextPageToken} loading={listed.loading} />{/snippet}
    <Table
      columns={[["Failed at", 9], ["Target and error"], ["", 9.5]]}
      rows={listed.data?.letters}
      key={({ id }) => id}
      selected={wanted}
      source={listed}
      next={listed.data?.nextPageToken}
      {empty}
    >
      {#snippet cells(letter)}
        <td class="dim"><button class="row" onclick={() => (wanted = letter.id)}>{moment(letter.diedAtMs)}</button></td>
        <td>
          {#if letter.target}<ActorLink actor={letter.target} /> <Text text={letter.action} />{:else}#<Text text={letter.channel} />{/if}
          <small class="dim"><Text text="{letter.error?.reason}: {gist(letter.error)}" /></small>
        </td>
        <td class="do">
          <button onclick={() => settle("retryDeadLetter", letter, "The dead letter was retried.")}>Retry</button>
          <Confirm label="Drop" run={() => settle("dropDeadLetter", letter, "The dead letter was dropped.")} />
        </td>
      {/snippet}
    </Table>
  </Panel>
  <Panel title="Letter" class="tall">
    <div class="scrolls" {@attach marksOverflow()}>
      {#if chosen}
        <Facts
          facts={{
            Action: chosen.action,
            Channel: chosen.channel,
            Created: moment(chosen.createdAtMs),
            "Failed at": `${moment(chosen.diedAtMs)}, after ${counted(chosen.attempts, "attempt")}`,
            "Request id": chosen.requestId,
            Id: chosen.id,
            Error: chosen.error?.reason,
          }}
        >
          <div><dt>From</dt><dd><ActorLink actor={chosen.source} /></dd></div>
          <div><dt>To</dt><dd><ActorLink actor={chosen.target} /></dd></div>
        </Facts>
        <div class="stack"><Code text={chosen.error?.message ?? ""} colours={false} /></div>
        <h3>{chosen.channel ? "Message" : "Argument"}</h3>
        <Value payload={chosen.payload} />
        {#if Object.keys(chosen.metadata).length}
          <h3>Metadata</h3>
          <Code text={JSON.stringify(chosen.metadata, Object.keys(chosen.metadata).sort(), 2)} />
        {/if}
      {:else}
        <p class="empty">Select a dead letter to see its details.</p>
      {/if}
    </div>
  </Panel>
</div>
<Outcome {operation} />
