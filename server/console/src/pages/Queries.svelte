<!-- Runs declared and ad-hoc queries, and shows the indexes, declared queries and projections. -->
<script lang="ts">
  import { api } from "../lib/api";
  import { plain } from "../lib/format";
  import { follow, getCatalog, Pages, poll } from "../lib/live.svelte";
  import { blankParameters, errorPlace, pageOf, type ResultPage } from "../lib/queries";
  import { callOf, explained, objectMistake, type Query } from "../lib/query-request";
  import { route } from "../lib/route.svelte";
  import Field from "../parts/Field.svelte";
  import Indexes from "../parts/Indexes.svelte";
  import Panel from "../parts/Panel.svelte";
  import Projections from "../parts/Projections.svelte";
  import QueryResults from "../parts/QueryResults.svelte";
  import Refusal from "../parts/Refusal.svelte";
  import Text from "../parts/Text.svelte";

  const { system } = route;
  const EXAMPLES = `SELECT * FROM Lot WHERE status = :status
SELECT _key, title, Seller.name FROM Lot JOIN Seller ON seller WHERE SEARCH(title, :text)
SELECT DATE_TRUNC('day', _created) AS day, COUNT(*) FROM Lot WHERE _created > :now - INTERVAL '30 days' GROUP BY day`;
  const catalog = getCatalog();
  const types = $derived(catalog.data?.types.map(({ definition }): [string, string] => [definition?.name ?? "", definition?.name ?? ""]));
  // The drafts follow only their own part of the URL, so that choosing a type does not discard them.
  const linkedSql = $derived(route.get("sql"));
  const linkedParameters = $derived(route.get("parameters"));
  let draft = $derived(linkedSql);
  let parameters = $derived(linkedParameters);
  let editor = $state<HTMLTextAreaElement>();
  let allowScan = $state(false);
  let live = $state(false);
  let mistake = $state("");
  let claimsMistake = $state("");
  /** `run` makes a repeated query a new request. */
  let sent = $state.raw<Query & { run: number }>();
  let runs = 0;

  const listed = poll(() => ({ system, type: route.get("type") }), api.queries.listIndexes, 2_000);
  const name = $derived(route.get("query"));
  const declared = $derived(listed.data?.queries.find((it) => it.type === route.get("type") && it.definition?.name === name));
  const sql = $derived(name ? (declared?.definition?.sql ?? "") : draft);
  const runnable = $derived(!!(name || sql.trim()));
  const principal = $derived(route.get("as").trim());
  // Rows must not stay on the page, or keep changing, under a banner for another user.
  $effect(() => {
    if (sent && (sent.runAs?.principal ?? "") !== principal) sent = undefined;
  });

  const pages = new Pages(() => sent);
  const request = $derived(sent && { run: sent.run, call: callOf(sent, JSON.parse(pages.token || "{}")) });
  // A live query also runs once, because only a single run returns the plan.
  const once = poll(
    () => request && { ...request, live },
    async ({ run, call }, options) => ({ run, ...(await explained(call, options)) }),
    0,
    // A query that times out would otherwise scan again and again while the page is open.
    { retries: false },
  );
  // The result of an earlier run must not appear under the name of another user.
  const answer = $derived(once.data?.run === sent?.run ? once.data : undefined);
  let watched = $state.raw<{ request: unknown; page: ResultPage }>();
  const stream = follow(
    () => (live ? request : undefined),
    ({ call }, options) => api.gateway.streamAction({ call }, options),
    ({ item }) => {
      if (item.case === "message") watched = { request, page: pageOf(item.value, watched?.page) };
    },
  );
  const page = $derived(!live ? answer?.page : watched?.request === request ? watched?.page : undefined);
  const problem = $derived(live ? stream.problem : once.loading ? undefined : once.problem);
  const loading = $derived(!!sent && !problem && (live ? !stream.live : once.loading));
  const place = $derived(errorPlace(sent?.sql ?? "", problem));

  function run(): void {
    const given = parameters.trim() || "{}";
    const claims = route.get("claims").trim() || "{}";
    mistake = objectMistake(given, "parameters");
    claimsMistake = principal && objectMistake(claims, "claims");
    if (mistake || claimsMistake || !runnable) return;
    const groups = route.get("groups").split(",").map((group) => group.trim()).filter(Boolean);
    sent = {
      system,
      type: route.get("type"),
      name,
      sql,
      parameters: given,
      allowScan,
      pageSize: Number(route.get("size")) || undefined,
      runAs: principal ? { principal, groups, claims } : undefined,
      run: (runs += 1),
    };
    route.amend({ sql: name ? "" : sql, parameters });
  }

  function stopRunningAs(): void {
    route.amend({ as: "", groups: "", claims: "" });
    editor?.focus();
  }

  function scan(): void {
    allowScan = true;
    run();
    editor?.focus();
  }

  function choose(type: string, query: string, text: string): void {
    parameters = blankParameters(text);
    route.amend({ type, query, sql: "", parameters });
    editor?.focus();
  }

  /** Changing the text of a declared query makes it an ad-hoc query. */
  function edit(text: string): void {
    draft = text;
    if (name) route.amend({ query: "", sql: text });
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
  <Field name="query" label="Declared query" placeholder="name" whole />
  <Field name="size" label="Rows per page" options={[["", "Default"], ["1000", "1,000"]]} />
  <Field name="as" label="Run as (admins only)" placeholder="jwt:ada" />
</div>
{#if principal}
  <div class="notice filters run-as">
    <p role="status" aria-label="Run as">Queries run as <b><Text text={principal} /></b>, with that user's parameters and access rules.</p>
    <Field name="groups" label="Groups" placeholder="support, sales" whole />
    <Field name="claims" label="Claims" placeholder={'{"org": "acme"}'} whole />
    <button onclick={stopRunningAs}>Run as myself</button>
  </div>
  {#if claimsMistake}<Refusal problem={{ reason: "NO_JSON", message: claimsMistake }} />{/if}
{/if}
<div class="pair uneven">
  <Panel title="Query" note={name ? "Declared; an edit makes it ad hoc" : ""}>
    {#snippet tools()}
      <label class="check"><input type="checkbox" disabled={!!name} bind:checked={allowScan} />Allow scan</label>
      <label class="check"><input type="checkbox" bind:checked={live} />Live</label>
      <button class="primary" aria-disabled={!runnable} title="Ctrl+Enter" onclick={run}>Run</button>
    {/snippet}
    <textarea
      aria-label="Query"
      aria-invalid={!!place && sql === sent?.sql}
      placeholder={name ? "" : EXAMPLES}
      rows="5"
      spellcheck="false"
      autocapitalize="off"
      bind:this={editor}
      bind:value={() => sql, edit}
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
      {#if problem.reason === "INDEX_REQUIRED" && !sent?.allowScan && !name}<button onclick={scan}>Allow scan and run</button>{/if}
      {#if place}<button onclick={selectError}>Go to the error</button>{/if}
    {/snippet}
    <Refusal {problem} />
    {#if problem.refused && sent?.runAs && !sent.name}
      <p class="foot dim">An ad-hoc query needs the role viewer. To see what an end user gets, run a declared query.</p>
    {/if}
    {#if place}
      <pre>{plain(place.before.slice(-60), "\t")}<mark>{plain(place.word) || " "}</mark>{plain(place.after.slice(0, 60), "\t")}</pre>
    {/if}
  </Panel>
{:else if sent}
  {#key sent}<QueryResults {page} plan={answer?.plan} {pages} {loading} live={stream.live} principal={sent.runAs?.principal} />{/key}
{/if}
<Indexes source={listed} {choose} />
<Projections />
