<!-- The kept revisions of an actor, and what each changed. -->
<script lang="ts">
  import { api } from "../lib/api";
  import { bytes, moment } from "../lib/format";
  import { getCatalog, Pages, poll } from "../lib/live.svelte";
  import { marksOverflow } from "../lib/overflow";
  import { textOf } from "../lib/payload";
  import Code from "./Code.svelte";
  import Diff from "./Diff.svelte";
  import Pager from "./Pager.svelte";
  import Panel from "./Panel.svelte";
  import Refusal from "./Refusal.svelte";

  const { actor, newest }: { actor: { system: string; type: string; key: string }; newest?: bigint } = $props();
  const SIZE = 30;
  const catalog = getCatalog();
  const pages = new Pages();
  // Fetch one extra revision, because the diff of the last row needs its predecessor.
  const listed = poll(
    () => (newest === undefined ? undefined : { below: BigInt(pages.token), newest: pages.token ? 0n : newest }),
    ({ below }, options) => api.actors.listRevisions({ actor, below, pageSize: SIZE + 1 }, options),
  );
  const revisions = $derived(listed.data?.revisions ?? []);
  let chosen = $state.raw<[revision: bigint, before?: bigint]>();
  let whole = $state(false);

  $effect(() => {
    if (revisions[0]) chosen ??= [revisions[0].revision, revisions[1]?.revision];
  });

  const texts = poll(
    () => (catalog.loading ? undefined : chosen),
    (pair, options) =>
      Promise.all(
        pair.map(async (value) => {
          const past = value === undefined ? undefined : await api.actors.getRevision({ actor, at: { case: "revision", value } }, options);
          return textOf(past?.state, catalog.data?.types);
        }),
      ),
  );
  const definition = $derived(catalog.data?.types.find((it) => it.definition?.name === actor.type)?.definition);
  const hint = $derived(definition && !definition.historyRevisions && !definition.historyAgeMs ? " The type's history setting is off." : "");
  const empty = $derived(!listed.problem && !chosen && (listed.data ? `No revisions are kept.${hint}` : "Not loaded"));
  const [after = "", before = ""] = $derived(texts.data ?? []);
</script>

<Panel title="History" {empty} note={chosen && `Revision ${chosen[0]}${whole ? "" : chosen[1] ? ` against ${chosen[1]}` : ", the oldest that is kept"}`}>
  {#snippet tools()}
    <label class="check"><input type="checkbox" bind:checked={whole} />Whole state</label>
    <Pager {pages} next={revisions[SIZE] && String(revisions[SIZE - 1]?.revision)} loading={listed.loading} />
  {/snippet}
  <div class="split">
    {#if listed.problem}
      <Refusal problem={listed.problem} />
    {:else if chosen}
      <div class="choices" {@attach marksOverflow("button")}>
        {#each revisions.slice(0, SIZE) as { revision, committedAtMs, stateBytes }, at (revision)}
          <button aria-pressed={revision === chosen[0]} onclick={() => (chosen = [revision, revisions[at + 1]?.revision])}>
            <b>Revision {revision}</b><span class="dim">{bytes(stateBytes)} · {moment(committedAtMs)}</span>
          </button>
        {/each}
        {#if revisions[SIZE]}<p class="continues">More rows are on the next page.</p>{/if}
      </div>
      <div class="chosen" aria-busy={texts.loading}>
        {#if texts.problem}
          <Refusal problem={texts.problem} />
        {:else if texts.data}
          {#if whole}<Code text={after} />{:else}<Diff {before} {after} />{/if}
        {/if}
      </div>
    {/if}
  </div>
</Panel>
