"""The words of a text, and the rules by which a search text matches them."""

import functools
import itertools
import re
import unicodedata
from collections.abc import Iterable

# Accents, the selector of an emoji's presentation, and skin tones.
IGNORED = re.compile("[\u0300-\u036f\ufe0f\U0001f3fb-\U0001f3ff]")
# Kana, Han, Hangul and emoji, in which each character is a word.
SINGLE = "\u3041-\u30fa\u30fc-\u30ff\u4e00-\u9fff\uac00-\ud7a3\u2600-\u27bf\U0001f300-\U0001faff"
PART = f"[^\\W_{SINGLE}]+"
WORD = re.compile(f"[{SINGLE}]|{PART}(?:'{PART}){{0,3}}")
SPACE = re.compile(r"[\s,。]")
QUOTE = re.compile('["“”„]')

# The words that must be adjacent, and whether the last one is a prefix.
Phrase = tuple[list[str], bool]


def words(text: str) -> list[str]:
    folded = IGNORED.sub("", unicodedata.normalize("NFKD", text).casefold())
    return WORD.findall(unicodedata.normalize("NFC", folded).replace("\u2019", "'"))


@functools.cache
def spellings(text: str) -> list[set[str]]:
    """Returns, for each word of a text, the search words that find it."""
    return [
        {"".join(parts[a:b]) for a, b in itertools.combinations(range(len(parts) + 1), 2)}
        for parts in (word.split("'") for word in words(text))
    ]


@functools.cache
def phrases(search: str) -> list[Phrase]:
    parts = QUOTE.split(search)
    found = []
    ends_in_prefix = False
    for number, part in enumerate(parts):
        is_quoted = number % 2 == 1
        for phrase in map(words, [part] if is_quoted else SPACE.split(part)):
            if phrase:
                found.append([word.replace("'", "") for word in phrase])
                ends_in_prefix = not is_quoted or number == len(parts) - 1
    return [(phrase, ends_in_prefix and phrase is found[-1]) for phrase in found]


def occurs(phrase: Phrase, text: list[set[str]]) -> bool:
    (*leading, last), is_prefix = phrase
    return any(
        any(it.startswith(last) if is_prefix else it == last for it in text[end])
        and all(word in text[at] for at, word in enumerate(leading, end - len(leading)))
        for end in range(len(leading), len(text))
    )


def matches(search: str, values: Iterable[object]) -> bool:
    elements = [it for value in values for it in (value if isinstance(value, list) else [value])]
    texts = [spellings(str(it)) for it in elements if type(it) in (str, int, float)]
    wanted = phrases(search)
    return bool(wanted) and all(any(occurs(phrase, text) for text in texts) for phrase in wanted)
