"""The words of a text, and the rules by which a search text matches them."""

import functools
import re
import unicodedata
from collections.abc import Iterable

# Accents, the selector of an emoji's presentation, and skin tones.
IGNORED = re.compile("[\u0300-\u036f\ufe0f\U0001f3fb-\U0001f3ff]")
# Kana, Han, Hangul and emoji, in which each character is a word.
SINGLE = "\u3041-\u30fa\u30fc-\u30ff\u4e00-\u9fff\uac00-\ud7a3\u2600-\u27bf\U0001f300-\U0001faff"
WORD = re.compile(f"[{SINGLE}]|[^\\W_{SINGLE}]+")
SPACE = re.compile(r"[\s,。]")
QUOTE = re.compile('["“”„]')


@functools.cache
def words(text: str) -> str:
    """Returns the words with a space on each side, so that a phrase is a substring."""
    folded = IGNORED.sub("", unicodedata.normalize("NFKD", text).casefold())
    return " ".join(["", *WORD.findall(unicodedata.normalize("NFC", folded)), ""])


@functools.cache
def phrases(search: str) -> list[str]:
    """Returns the substrings that must occur. A prefix lacks the closing space."""
    parts = QUOTE.split(search)
    found = []
    ends_in_prefix = False
    for number, part in enumerate(parts):
        is_quoted = number % 2 == 1
        for phrase in map(words, [part] if is_quoted else SPACE.split(part)):
            if phrase.strip():
                found.append(phrase)
                ends_in_prefix = not is_quoted or number == len(parts) - 1
    if ends_in_prefix:
        found[-1] = found[-1].rstrip()
    return found


def matches(search: str, values: Iterable[object]) -> bool:
    elements = [it for value in values for it in (value if isinstance(value, list) else [value])]
    texts = [words(str(it)) for it in elements if type(it) in (str, int, float)]
    wanted = phrases(search)
    return bool(wanted) and all(any(phrase in text for text in texts) for phrase in wanted)
