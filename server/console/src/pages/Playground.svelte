<!-- Lets the user call an action, and shows code snippets that make the same call. -->
<script lang="ts">
  import type { CallOptions } from "@connectrpc/connect";
  import { untrack } from "svelte";

  import type { InvokeResponse } from "../gen/callboard/gateway/v1/gateway_pb";
  import { Kind } from "../gen/callboard/type/v1/type_pb";
  import { api } from "../lib/api";
  import { counted, millis } from "../lib/format";
  import { indented } from "../lib/json";
  import { sampleOf } from "../lib/json-schema";
  import { Operation, getCatalog, poll } from "../lib/live.svelte";
  import { blankOf, protosOf, textOf } from "../lib/payload";
  import { link, route } from "../lib/route.svelte";
  import { base, session } from "../lib/session.svelte";
  import { SNIPPETS } from "../lib/snippets";
  import Code from "../parts/Code.svelte";
  import Copy from "../parts/Copy.svelte";
  import Field from "../parts/Field.svelte";
  import Panel from "../parts/Panel.svelte";
  import Refusal from "../parts/Refusal.svelte";
  import TypeField from "../parts/TypeField.svelte";

  /** A stream is cancelled after this many messages or characters. */
  const [MESSAGES_MAX, TEXT_MAX] = [1_000, 4_000_000];
  const { system } = route;
  const catalog = getCatalog();
  const type = $derived(route.get("type"));
  const registered = $derived(catalog.data?.types.find(({ definition }) => definition?.name === type));
  const actions = $derived(registered?.definition?.actions.filter(({ internal }) => !internal));
  const action = $derived(route.get("action") || (actions?.[0]?.name ?? ""));
  const declared = $derived(actions?.find(({ name }) => name === action));
  // The list of actions omits internal ones, but the page's URL can still select one.
  const internal = $derived(!!registered?.definition?.actions.some((it) => it.name === action && it.internal));
  const schema = $derived(declared?.inputJsonSchema ?? "");
  const keyless = $derived([Kind.NAMED, Kind.POOLED].includes(registered?.definition?.kind ?? Kind.UNNAMED));
  const key = $derived(keyless ? "" : route.get("key"));
  const protos = poll(() => registered?.descriptorHash || undefined, async () => registered && protosOf(registered));
  const input = $derived(protos.data?.getMessage(declared?.inputType ?? ""));
  const output = $derived(protos.data?.getMessage(declared?.outputType ?? ""));
  const service = $derived(protos.data?.getService(registered?.definition?.service ?? ""));
  // Detect a streaming action from the type's definition. A user without permission to list types has no definition,
  // and must select streaming manually.
  const streams = $derived(declared?.streaming || service?.methods.find(({ name }) => name === action)?.methodKind === "server_streaming");
  const streaming = $derived(streams || route.get("reply") === "stream");

  const operation = new Operation();
  let draft = $state("");
  let blank = "";
  let reply = $state<string>();
  let language = $state<keyof typeof SNIPPETS>("curl");

  $effect(() => {
    const next = input ? JSON.stringify(blankOf(input), null, 2) : sampleOf(schema);
    // Replace the draft only if the user has not edited it.
    if (untrack(() => draft) === blank) draft = next;
    blank = next;
  });

  const argument = $derived(draft.trim() || (declared?.inputType ? "{}" : ""));
  const mistake = $derived.by(() => {
    try {
      if (argument) JSON.parse(argument);
    } catch (error) {
      return (error as Error).message;
    }
    return "";
  });
  const snippet = $derived.by(() => {
    if (mistake || internal || !type || !action) return "";
    const proto = input && output && { input, output, service };
    const named = key || (keyless || !registered ? "" : "KEY");
    return SNIPPETS[language]({ base, secured: !!session.key, system, type, key: named, action, argument, streaming, proto });
  });

  const replied = async ({ reply }: InvokeResponse): Promise<string> =>
    reply.case === "jsonText" ? indented(reply.value) : textOf(reply.case === "payload" ? reply.value : undefined, catalog.data?.types);

  let leaving = new AbortController();
  $effect(() => () => leaving.abort());

  async function call(limits: CallOptions): Promise<string> {
    const request = { actor: { system, type, key }, action, argument: argument ? ({ case: "jsonText", value: argument } as const) : undefined };
    const options = { ...limits, signal: (leaving = new AbortController()).signal };
    const begun = performance.now();
    const took = (): string => millis(performance.now() - begun);
    reply = undefined;
    if (!streaming) {
      const response = await api.gateway.invoke(request, options);
      reply = await replied(response);
      return `${took()}, revision ${response.revision}, request ${response.requestId}`;
    }
    let messages = 0;
    for await (const { item } of api.gateway.streamAction({ call: request }, options)) {
      if (item.case !== "message") continue;
      const more: string = `${reply ?? ""}${await replied(item.value)}\n`;
      reply = more;
      if ((messages += 1) >= MESSAGES_MAX || more.length > TEXT_MAX) {
        leaving.abort();
        return `Stopped after ${counted(messages, "message")}; the turn is cancelled if it is still running`;
      }
    }
    return `${took()}, ${counted(messages, "message")}`;
  }

  function run(): void {
    if (!mistake && !internal) void operation.run(call);
  }
</script>

<div class="filters">
  <TypeField clears={{ action: "", key: "", reply: "" }} />
  <Field name="key" label="Key" placeholder={keyless ? "this type has none" : ""} />
  <Field name="action" label="Action" value={action} clears={{ reply: "" }} options={actions?.map(({ name }) => [name, name])} />
  <Field name="reply" label="Reply mode" value={streaming ? "stream" : ""} options={[["", "One reply"], ["stream", "A stream"]]} />
  <a class="button" href={link("actor", { type, key: key || type })}>Open the actor</a>
</div>
{#if internal}<p class="notice">This action is internal: only actors, timers and schedules may call it.</p>{/if}
<div class="pair">
  <Panel title="Argument" class="mid" note={declared?.inputType || "JSON, or nothing"}>
    {#snippet tools()}
      <button class="primary" aria-disabled={operation.busy || !!mistake || internal} title="Ctrl+Enter" onclick={run}>Run</button>
    {/snippet}
    <textarea
      aria-label="Argument"
      aria-invalid={!!mistake}
      spellcheck="false"
      autocapitalize="off"
      bind:value={draft}
      onkeydown={({ key, ctrlKey, metaKey }) => key === "Enter" && (ctrlKey || metaKey) && run()}
    ></textarea>
  </Panel>
  <Panel title="Reply" class="mid" note={operation.busy ? "Running" : operation.resultText}>
    {#if operation.problem}<Refusal problem={operation.problem} />{/if}
    {#if reply}
      <Code text={reply} />
    {:else if !operation.problem}
      <p class="empty">{operation.resultText ? "The action returned no value." : "Run makes a real call with your permissions."}</p>
    {/if}
  </Panel>
</div>
{#if schema}<Panel title="Argument schema" class="capped"><Code text={indented(schema)} /></Panel>{/if}
<Panel title="The same call" class="fixed">
  {#snippet tools()}
    <span class="tabs">
      {#each Object.keys(SNIPPETS) as (keyof typeof SNIPPETS)[] as name (name)}
        <button aria-pressed={name === language} onclick={() => (language = name)}>{name}</button>
      {/each}
    </span>
    <Copy text={snippet} />
  {/snippet}
  {#if mistake}<Refusal problem={{ reason: "NO_JSON", message: mistake }} />{:else}<Code text={snippet} />{/if}
</Panel>
