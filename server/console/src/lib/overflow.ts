// Marks boxes whose content continues out of view, because many browsers hide scrollbars until the user scrolls.
import type { Attachment } from "svelte/attachments";

import { counted } from "./format";

/** A row counts as visible if no more than this many pixels of it are cut off. */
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
      const beyond = (selector: string, isHidden: (item: DOMRect) => boolean, noun: string, arrow: string): string | false => {
        const { length } = [...box.querySelectorAll(selector)].filter((it) => isHidden(it.getBoundingClientRect()));
        return length > 0 && `${counted(length, noun)} ${arrow}`;
      };
      const isBelow = ({ bottom }: DOMRect): boolean => bottom > edges.bottom + SLACK;
      // A column's text starts at its left edge, so the column counts as visible if half of it is.
      const isAside = ({ left, right }: DOMRect): boolean => (left + right) / 2 > edges.right;
      const below = items ? beyond(items, isBelow, "more row", "↓") : box.scrollHeight - box.scrollTop > box.clientHeight + 2 * SLACK && "More ↓";
      box.dataset.more = [below, beyond("th", isAside, "more column", "→")].filter(Boolean).join(" · ");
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
