<!-- Shows a channel's messages while this page is subscribed to it. -->
<script lang="ts">
  import { create } from "@bufbuild/protobuf";

  import type { ChannelMessage } from "../gen/callboard/gateway/v1/gateway_pb";
  import { type Payload, PayloadSchema } from "../gen/callboard/type/v1/type_pb";
  import { api } from "../lib/api";
  import { bytes, clock, counted, moment } from "../lib/format";
  import { Operation, follow, getCatalog, Newest } from "../lib/live.svelte";
  import { marksOverflow } from "../lib/overflow";
  import { link, route } from "../lib/route.svelte";
  import ActorLink from "../parts/ActorLink.svelte";
  import Facts from "../parts/Facts.svelte";
  import Field from "../parts/Field.svelte";
  import Outcome from "../parts/Outcome.svelte";
  import Panel from "../parts/Panel.svelte";
  import Table from "../parts/Table.svelte";
  import Text from "../parts/Text.svelte";
  import Value from "../parts/Value.svelte";

  type ReceivedMessage = Omit<ChannelMessage, "body"> & { payload?: Payload };

  /** The maximum size kept per message. The page keeps 200 messages, and each could otherwise take a megabyte. */
  const KEPT_BYTES_MAX = 64_000;
  const KNOWN_SHOWN_MAX = 12;
  const { system } = route;
  const catalog = getCatalog();
  const known = $derived([...new Set(catalog.data?.types.flatMap(({ definition }) => definition?.subscriptions.map((it) => it.channel) ?? []))].sort());
  const channel = $derived(route.get("channel"));
  const received = new Newest<ReceivedMessage>();
  const operation = new Operation();
  let paused = $state(false);
  let missed = $state(false);
  let draft = $state("");
  let chosen = $state.raw<{ id: number; item: ReceivedMessage }>();
  let resume = { channel: "", token: "" };

  function payloadOf({ body }: ChannelMessage): Payload | undefined {
    const encoded = (contentType: string, text: string): Payload => create(PayloadSchema, { contentType, data: new TextEncoder().encode(text) });
    const payload = body.case === "jsonText" ? encoded("application/json", body.value) : body.case === "payload" ? body.value : undefined;
    if (!payload || payload.data.length <= KEPT_BYTES_MAX) return payload;
    return encoded("text/plain", `${bytes(payload.data.length)}: too large to show in the console.`);
  }

  const stream = follow(
    () => (channel && !paused ? channel : undefined),
    (name, options) => {
      const resumeToken = resume.channel === name ? resume.token : "";
      return api.gateway.subscribe({ system, channels: [name], resumeToken, asJsonText: true }, options);
    },
    ({ item }) => {
      if (item.case === "missed") missed = true;
      else if (item.case) resume = { channel, token: item.value.resumeToken };
      // After a reconnection, messages may come twice.
      if (item.case !== "message" || received.some(({ id }) => id === item.value.id)) return;
      const { body: _, ...rest } = item.value;
      received.add({ ...rest, payload: payloadOf(item.value) });
    },
  );

  $effect(() => {
    void channel;
    received.clear();
    [paused, missed, chosen] = [false, false, undefined];
  });

  function publish(event: Event): void {
    event.preventDefault();
    void operation.run(async (options) => {
      await api.gateway.publish({ system, channel, message: { case: "jsonText", value: draft } }, options);
      return "Published.";
    });
  }
</script>

<div class="filters">
  <Field name="channel" label="Channel" placeholder="name, then Enter" whole />
  {#each known.slice(0, KNOWN_SHOWN_MAX) as name (name)}
    <a class="button" aria-current={name === channel} href={link("channels", { channel: name })}><Text text={name} /></a>
  {/each}
  {#if known.length > KNOWN_SHOWN_MAX}<span class="dim">and {counted(known.length - KNOWN_SHOWN_MAX, "more channel")}</span>{/if}
</div>
<div class="pair uneven">
  <Panel title="Messages" class="tall" note={missed ? "Some messages were missed." : ""}>
    {#snippet tools()}
      <span class={["badge", "steady", stream.live && "good"]}>{stream.live ? "live" : paused ? "paused" : "waiting"}</span>
      <button class="steady" onclick={() => (paused = !paused)}>{paused ? "Resume" : "Pause"}</button>
    {/snippet}
    <Table
      columns={[["Time", 5.5], ["Source", 11], ["Message"]]}
      rows={received.items}
      key={({ id }) => id}
      selected={chosen?.id}
      source={stream}
      cut={received.cut}
      empty={channel ? "Messages appear here as they are published." : "Enter a channel name to subscribe."}
    >
      {#snippet cells(row)}
        <td class="dim"><button class="row" onclick={() => (chosen = row)}>{clock(row.item.publishedAtMs)}</button></td>
        <td>{#if row.item.source}<ActorLink actor={row.item.source} />{:else}<span class="dim">outside</span>{/if}</td>
        <td class="mono"><Value payload={row.item.payload} brief /></td>
      {/snippet}
    </Table>
    <form class="foot" onsubmit={publish}>
      <input class="grows mono" aria-label="Message as JSON" placeholder="JSON" required bind:value={draft} />
      <button disabled={!channel}>Publish</button>
    </form>
  </Panel>
  <Panel title="Message" class="tall">
    <div class="scrolls" {@attach marksOverflow()}>
      {#if chosen}
        {const { id, publishedAtMs, metadata, payload } = $derived(chosen.item)}
        <Facts facts={{ Id: id, Published: moment(publishedAtMs), Metadata: Object.entries(metadata).map((entry) => entry.join("=")).join(", ") }} />
        <Value {payload} />
      {:else}
        <p class="empty">Select a message to see its details.</p>
      {/if}
    </div>
  </Panel>
</div>
<Outcome {operation} />
