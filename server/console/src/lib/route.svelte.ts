// Hash routing: `#/page?name=value`. Names go in the query, so that an actor key cannot be mistaken for a path.
import type { ActorId } from "../gen/callboard/type/v1/type_pb";

type Params = Record<string, string>;

function hashOf(page: string, params: Params): string {
  const entries = Object.entries(params).filter(([name, value]) => value && !(name === "system" && value === "default"));
  return `#/${page}${entries.length ? `?${new URLSearchParams(entries)}` : ""}`;
}

class Route {
  hash = $state(location.hash);
  readonly page = $derived(/^#\/([\w-]+)/.exec(this.hash)?.[1] ?? "overview");
  readonly #params: Params = $derived(Object.fromEntries(new URLSearchParams(this.hash.replace(/^[^?]*/, ""))));
  readonly system = $derived(this.get("system") || "default");

  get(name: string): string {
    return this.#params[name] ?? "";
  }

  /** Updates the current page's parameters without adding a history entry. */
  amend(params: Params): void {
    this.hash = hashOf(this.page, { ...this.#params, ...params });
    history.replaceState(null, "", this.hash);
  }
}

export const route = new Route();

addEventListener("hashchange", () => (route.hash = location.hash));

export const link = (page: string, params: Params = {}): string => hashOf(page, { system: route.system, ...params });

export const actorLink = ({ system, type, key }: ActorId): string => link("actor", { system: system || route.system, type, key });
