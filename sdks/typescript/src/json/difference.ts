/** Tells a changed value from a differently formatted one, without parsing. */

/** The length of the longest escape sequence, such as `\u00e9`. */
const ESCAPE_LENGTH = 6;
const SPACE = 0x20;
const BACKSLASH = 0x5c;

/**
 * Returns true if white space, an escape sequence or the spelling of a number cannot explain the first difference
 * between two JSON texts. Returns false if only parsing can tell. A repeated key counts as a difference.
 *
 * @param written The output of `writeJson`.
 * @param stored Valid JSON from any source.
 */
export function differsInContent(written: string, stored: string): boolean {
  const length = Math.min(written.length, stored.length);
  let at = 0;
  while (at < length && written.charCodeAt(at) === stored.charCodeAt(at)) {
    at += 1;
  }
  if (at === length || stored.charCodeAt(at) <= SPACE) {
    return false;
  }
  for (let index = Math.max(0, at - ESCAPE_LENGTH); index <= at; index += 1) {
    if (stored.charCodeAt(index) === BACKSLASH) {
      return false;
    }
  }
  const now = numberAround(written, at);
  const before = numberAround(stored, at);
  return now === before || Number(now) !== Number(before);
}

/** Returns the characters around a position that could belong to a number. */
function numberAround(text: string, at: number): string {
  let start = at;
  let end = at;
  while (start > 0 && isInNumber(text.charCodeAt(start - 1))) {
    start -= 1;
  }
  while (end < text.length && isInNumber(text.charCodeAt(end))) {
    end += 1;
  }
  return text.slice(start, end);
}

/** Returns true for a digit, or one of `+-.eE`. */
function isInNumber(code: number): boolean {
  return (code >= 0x30 && code <= 0x39) || code === 0x2b || code === 0x2d || code === 0x2e || code === 0x65 || code === 0x45;
}
