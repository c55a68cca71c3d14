<!-- Runs ad-hoc queries, and shows the indexes, declared queries and projections. -->
<script lang="ts">
  import { api } from "../lib/api";
  import { plain } from "../lib/format";
  import { follow, getCatalog, Pages, poll } from "../lib/live.svelte";
  import { blankParameters, errorPlace, pageOf, type ResultPage } from "../lib/queries";
  import { route } from "../lib/route.svelte";
  import Field from "../parts/Field.svelte";
  import Indexes from "../parts/Indexes.svelte";
  import Panel from "../parts/Panel.svelte";
  import Projections from "../parts/Projections.svelte";
  import QueryResults from "../parts/QueryResults.svelte";
  import Refusal from "../parts/Refusal.svelte";

  const { system } = route;
  const catalog = getCatalog();
  const types = $derived(catalog.data?.types.map(({ definition }): [string, string] => [definition?.name ?? "", definition?.name ?? ""]));
  // The drafts follow only their own part of the URL, so that choosing a type does not discard them.
  const linkedSql = $derived(route.get("sql"));
  const linkedParameters = $derived(route.get("parameters"));
  let sql = $derived(linkedSql);
  let parameters = $derived(linkedParameters);
  let editor = $state<HTMLTextAreaElement>();
  let allowScan = $state(false);
  let live = $state(false);
  let mistake = $state("");
  /** The query as it was when the user ran it. `run` makes a repeated query a new request. */
  let sent = $state.raw<{ type: string; sql: string; parameters: string; allowScan: boolean; run: number }>();

  const pages = new Pages(() => sent);
  const request = $derived.by(() => {
    if (!sent) return undefined;
    const options = JSON.stringify({ sql: sent.sql, allowScan: sent.allowScan, cursor: pages.token || undefined });
    // Insert the parameters as text, because parsing them would round their numbers.
    const argument = { case: "jsonText", value: `${options.slice(0, -1)},"parameters":${sent.parameters}}` } as const;
    return { run: sent.run, call: { actor: { system, type: sent.type }, action: "$query", argument } };
  });
  const once = poll(
    () => (live ? undefined : request),
    async ({ call }, options) => pageOf(await api.gateway.invoke(call, options)),
    0,
    // A query that times out would otherwise scan again and again while the page is open.
    { retries: false },
  );
  let watched = $state.raw<{ request: unknown; page: ResultPage }>();
  const stream = follow(
    () => (live ? request : undefined),
    ({ call }, options) => api.gateway.streamAction({ call }, options),
    ({ item }) => {
      if (item.case === "message") watched = { request, page: pageOf(item.value, watched?.page) };
    },
  );
  const page = $derived(!live ? once.data : watched?.request === request ? watched?.page : undefined);
  const problem = $derived(live ? stream.problem : once.loading ? undefined : once.problem);
  const loading = $derived(!!sent && !problem && (live ? !stream.live : once.loading));
  const place = $derived(errorPlace(sent?.sql ?? "", problem));

  function run(): void {
    const given = parameters.trim() || "{}";
    try {
      JSON.parse(given);
      mistake = given[0] === "{" ? "" : "The parameters must be a JSON object.";
    } catch (error) {
      mistake = (error as Error).message;
    }
    if (mistake || !sql.trim()) return;
    sent = { type: route.get("type"), sql, parameters: given, allowScan, run: (sent?.run ?? 0) + 1 };
    route.amend({ sql, parameters });
  }

  function scan(): void {
    allowScan = true;
    run();
    editor?.focus();
  }

  function edit(type: string, text: string): void {
    [sql, parameters] = [text, blankParameters(text)];
    route.amend({ type, sql, parameters });
    editor?.focus();
  }

  function selectError(): void {
    editor?.focus();
    if (place) editor?.setSelectionRange(place.offset, place.offset + place.word.length);
  }

  function onkeydown({ key, ctrlKey, metaKey }: KeyboardEvent): void {
    if (key === "Enter" && (ctrlKey || metaKey)) run();
  }
</script>

<div class="filters">
  <Field name="type" label="Type" options={types && [["", "Any (use FROM)"], ...types]} />
</div>
<div class="pair uneven">
  <Panel title="Query">
    {#snippet tools()}
      <label class="check"><input type="checkbox" bind:checked={allowScan} />Allow scan</label>
      <label class="check"><input type="checkbox" bind:checked={live} />Live</label>
      <button class="primary" aria-disabled={!sql.trim()} title="Ctrl+Enter" onclick={run}>Run</button>
    {/snippet}
    <textarea
      aria-label="Query"
      aria-invalid={!!place && sql === sent?.sql}
      placeholder="SELECT * FROM Lot WHERE status = :status"
      rows="5"
      spellcheck="false"
      autocapitalize="off"
      bind:this={editor}
      bind:value={sql}
      {onkeydown}
    ></textarea>
  </Panel>
  <Panel title="Parameters" note="A JSON object">
    <textarea aria-label="Parameters" aria-invalid={!!mistake} spellcheck="false" autocapitalize="off" bind:value={parameters} {onkeydown}></textarea>
    {#if mistake}<Refusal problem={{ reason: "NO_JSON", message: mistake }} />{/if}
  </Panel>
</div>
{#if problem}
  <Panel title="Results">
    {#snippet tools()}
      {#if problem.reason === "INDEX_REQUIRED" && !sent?.allowScan}<button onclick={scan}>Allow scan and run</button>{/if}
      {#if place}<button onclick={selectError}>Go to the error</button>{/if}
    {/snippet}
    <Refusal {problem} />
    {#if place}
      <pre>{plain(place.before.slice(-60), "\t")}<mark>{plain(place.word) || " "}</mark>{plain(place.after.slice(0, 60), "\t")}</pre>
    {/if}
  </Panel>
{:else if sent}
  {#key sent}<QueryResults {page} {pages} {loading} live={stream.live} />{/key}
{/if}
<Indexes {edit} />
<Projections />
