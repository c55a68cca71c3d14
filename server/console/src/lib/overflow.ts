// Marks boxes whose content continues out of view, because many browsers hide scrollbars until the user scrolls.
import type { Attachment } from "svelte/attachments";

import { counted } from "./format";

/** An item counts as visible if no more than this many pixels of it are cut off. */
const SLACK = 8;

/**
 * Keeps the attribute `data-more` of a scrolling box up to date, which the style sheet shows at the box's lower edge.
 * It counts the elements that match the selector `items`. Without a selector, it only says that there is more.
 */
export const marksOverflow =
  (items?: string): Attachment<HTMLElement> =>
  (box) => {
    function update(): void {
      const edges = box.getBoundingClientRect();
      const beyond = (selector: string, edge: "bottom" | "right", noun: string, arrow: string): string | false => {
        const { length } = [...box.querySelectorAll(selector)].filter((it) => it.getBoundingClientRect()[edge] > edges[edge] + SLACK);
        return length > 0 && `${counted(length, noun)} ${arrow}`;
      };
      const below = items ? beyond(items, "bottom", "more row", "↓") : box.scrollHeight - box.scrollTop > box.clientHeight + 2 * SLACK && "More ↓";
      box.dataset.more = [below, beyond("th", "right", "more column", "→")].filter(Boolean).join(" · ");
    }
    const resizes = new ResizeObserver(update);
    const changes = new MutationObserver(update);
    resizes.observe(box);
    changes.observe(box, { childList: true, subtree: true, characterData: !items });
    box.addEventListener("scroll", update);
    return () => {
      resizes.disconnect();
      changes.disconnect();
    };
  };
