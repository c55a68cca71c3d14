// State shared by the whole tab: the user's key, the tab's visibility, and whether the node is reachable.

/**
 * Reads or writes a stored value. Browsers that block storage throw on any access; values then last only until reload.
 */
function stored(where: () => Storage, name: string, value?: string): string {
  try {
    if (value === "") where().removeItem(name);
    else if (value) where().setItem(name, value);
    return where().getItem(name) ?? "";
  } catch {
    return value ?? "";
  }
}

/** The base URL of the node's services: the console's parent path, including any proxy prefix. */
export const base = new URL("..", location.href).href.slice(0, -1);

// Include the base URL, so that clusters behind one proxy origin never receive each other's keys.
const KEY = `callboard key ${base}`;
const THEME = "callboard theme";

class Session {
  key = $state(stored(() => sessionStorage, KEY));
  theme = $state(stored(() => localStorage, THEME));
  visible = $state(!document.hidden);
  reachable = $state(true);
  /** True if the node checks access rules. It then silently omits list items that the user may not view. */
  restricted = $state(false);
  /** After a failed refresh, the time at which the oldest stale data on the page was received. Otherwise 0. */
  staleSince = $state(0);
  readonly #stale = new Map<symbol, number>();

  /** Marks a request's data as stale since `answeredAt`. Without a time, clears the marker. */
  markStale(request: symbol, answeredAt?: number): void {
    if (answeredAt) this.#stale.set(request, answeredAt);
    else this.#stale.delete(request);
    this.staleSince = this.#stale.size && Math.min(...this.#stale.values());
  }

  /** Sets the key for requests. An empty key signs out. */
  use(key: string): void {
    this.key = stored(() => sessionStorage, KEY, key);
  }

  /** Toggles the theme. Switching to the system's theme clears the override. */
  switchTheme(): void {
    const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
    const next = (this.theme || system) === "dark" ? "light" : "dark";
    this.theme = stored(() => localStorage, THEME, next === system ? "" : next);
  }
}

export const session = new Session();

/** The text for an empty list, with a caveat if access rules may have emptied it. */
export const scoped = (text: string): string => (session.restricted ? `${text} Only items that you may view are included.` : text);

document.addEventListener("visibilitychange", () => (session.visible = !document.hidden));
