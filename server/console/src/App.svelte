<!-- The application shell: sign-in, navigation and keyboard shortcuts. -->
<script lang="ts">
  import { Code } from "@connectrpc/connect";
  import { tick } from "svelte";

  import { api } from "./lib/api";
  import { CONNECT_SYSTEM } from "./lib/connectors";
  import { moment, plain } from "./lib/format";
  import { poll, setCatalog } from "./lib/live.svelte";
  import { link, route } from "./lib/route.svelte";
  import { session } from "./lib/session.svelte";
  import { DETAILS, PAGES } from "./pages";
  import SignIn from "./pages/SignIn.svelte";
  import Icon from "./parts/Icon.svelte";

  const systems = poll(() => session.key, (_, options) => api.systems.listSystems({}, options), 5_000);
  const identity = poll(() => [session.key, session.reachable], (_, options) => api.access.getIdentity({}, options));
  const turnedAway = $derived(systems.problem?.code === Code.Unauthenticated);
  const admitted = $derived(!systems.loading && !turnedAway);
  setCatalog(
    poll(
      () => (admitted ? route.system : undefined),
      (system, options) => api.types.listActorTypes({ system }, options),
      10_000,
    ),
  );

  const names = $derived(systems.data?.systems.map(({ name }) => name) ?? []);
  const principal = $derived(identity.data?.principal ?? "");
  const detail = $derived(DETAILS.find(({ path }) => path === route.page));
  const section = $derived(PAGES.find(({ path }) => path === (detail?.under ?? route.page)));
  const Page = $derived((detail ?? section)?.view);
  /** Identifies the system, page, type and key that are shown. The page is remounted when this value changes. */
  const subject = $derived(JSON.stringify([route.system, route.page, detail && [route.get("type"), route.get("key")]]));
  const title = $derived(detail ? plain([route.get("type"), route.get("key")].filter(Boolean).join("/")) : (section?.title ?? "No such page"));

  let signingIn = $state(false);
  let heading = $state<HTMLElement>();
  let leadAt = -Infinity;
  let chosen = false;

  $effect(() => {
    const first = names.find((name) => name !== CONNECT_SYSTEM);
    if (!chosen && first && !route.get("system") && !names.includes("default")) route.amend({ system: first });
    chosen ||= names.length > 0;
  });
  $effect(() => {
    session.restricted = !!(session.key || principal);
  });
  $effect(() => {
    document.documentElement.style.colorScheme = session.theme;
    document.title = `${title} · Callboard`;
  });
  // Scroll the current menu entry into view, because on a phone the menu is wider than the screen.
  $effect(() => {
    if (section) document.querySelector("nav [aria-current]")?.scrollIntoView({ inline: "center", block: "nearest" });
  });

  async function arrived(): Promise<void> {
    await tick();
    heading?.focus({ preventScroll: true });
    scrollTo(0, 0);
  }

  function pressed(event: KeyboardEvent): void {
    if (event.ctrlKey || event.metaKey || event.altKey || (event.target as Element).matches("input, textarea, select")) return;
    const page = event.timeStamp - leadAt < 5_000 && PAGES.find(({ letter }) => letter === event.key);
    leadAt = event.key === "g" ? event.timeStamp : -Infinity;
    if (page) location.hash = link(page.path);
    const search = event.key === "/" && document.querySelector<HTMLElement>("main input[type=search]");
    if (search) {
      event.preventDefault();
      search.focus();
    }
  }

  function choose({ currentTarget }: { currentTarget: { value: string } }): void {
    location.hash = link(section?.path ?? "overview", { system: currentTarget.value });
  }
</script>

<svelte:window onkeydown={pressed} onhashchange={arrived} />

{#if turnedAway || signingIn}
  <SignIn problem={session.key ? systems.problem : undefined} optional={!turnedAway} done={() => (signingIn = false)} />
{:else}
  <div class="frame">
    <button class="skip" onclick={() => heading?.focus()}>Skip to content</button>
    <aside>
      <a class="brand" href={link("overview")}><Icon path="M6 7h12M6 12h7M6 17h10" />Callboard</a>
      <nav aria-label="Pages">
        {#each PAGES as page (page.path)}
          <a href={link(page.path)} aria-current={page === section ? "page" : undefined}>
            <Icon path={page.icon} />{page.title}<kbd aria-hidden="true">g {page.letter}</kbd>
          </a>
        {/each}
      </nav>
    </aside>
    <header>
      <h1 tabindex="-1" bind:this={heading} {title}><bdi>{title}</bdi></h1>
      <span class={["pulse", !session.reachable && "bad"]} role="status">{session.reachable ? "Connected" : "Reconnecting"}</span>
      {#if systems.problem?.refused}
        <input class="system" aria-label="System" title="System" value={route.system} onchange={choose} />
      {:else}
        <select class="system" aria-label="System" title="System" value={route.system} onchange={choose}>
          {#each new Set([route.system, ...names].sort()) as name (name)}<option value={name}>{plain(name)}</option>{/each}
        </select>
      {/if}
      {#if session.key}
        <button class="who" onclick={() => session.use("")} title={plain(principal)}>Sign out <bdi class="dim">{plain(principal)}</bdi></button>
      {:else if principal}
        <button class="who" onclick={() => (signingIn = true)}>Sign in</button>
      {/if}
      <button class="square" aria-label="Switch theme" title="Switch theme" onclick={() => session.switchTheme()}>
        <Icon path="M20 14.5A8.5 8.5 0 0 1 9.5 4 8.5 8.5 0 1 0 20 14.5" />
      </button>
    </header>
    <main>
      {#if session.staleSince}
        <p class="notice" role="status">Not up to date: a refresh failed. This page shows data from {moment(session.staleSince)}.</p>
      {/if}
      {#if admitted}
        {#key subject}
          {#if Page}<Page />{:else}<p class="empty">There is no such page. <a href={link("overview")}>Go to the overview</a></p>{/if}
        {/key}
      {/if}
    </main>
  </div>
{/if}
