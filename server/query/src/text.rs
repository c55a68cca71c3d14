//! Folds text and splits it into words. The entries of `words` and `nocase` indexes depend on every detail of this module,
//! and on the Unicode tables of the crates that it uses. It avoids the tables of `std`, which change with the compiler.

pub(crate) mod search;

use std::{borrow::Cow, collections::BTreeSet};

use caseless::Caseless as _;
use unicode_normalization::UnicodeNormalization as _;
use unicode_properties::{
    GeneralCategory, GeneralCategoryGroup, UnicodeEmoji as _, UnicodeGeneralCategory as _,
};
use unicode_segmentation::UnicodeSegmentation as _;

/// The longest word in an index, in bytes. Longer words are cut, and a search compares the rest from the state.
const TERM_BYTES_MAX: usize = 64;
/// The apostrophes of folded text.
const APOSTROPHES: [char; 2] = ['\'', '`'];
/// The characters that [`fold`] replaces with a plain apostrophe.
const OTHER_APOSTROPHES: [char; 4] = ['‘', '’', 'ʼ', '´'];
/// The most parts that apostrophes join into one word. It bounds the number of a word's spellings.
const WORD_PARTS_MAX: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Letters and digits between separators, with the apostrophes between them.
    Spaced,
    /// One character of a script that does not separate its words.
    Unspaced,
    Emoji,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Word<'a> {
    pub kind: Kind,
    pub text: &'a str,
}

impl<'a> Word<'a> {
    /// Returns the word without its apostrophes, which is how a search asks for it.
    pub(crate) fn joined(self) -> String {
        self.text.replace(APOSTROPHES, "")
    }

    /// Returns each search word that finds this word. "o'brien's" is found by each run of its parts, such as "obrien".
    pub(crate) fn spellings(self) -> impl Iterator<Item = Cow<'a, str>> {
        let parts: Vec<_> = match self.text.contains(APOSTROPHES) {
            true => self.text.split(APOSTROPHES).collect(),
            false => Vec::new(),
        };
        let whole = parts.is_empty().then_some(Cow::Borrowed(self.text));
        let runs = (1..=parts.len()).flat_map(|count| parts.windows(count));
        whole.into_iter().chain(Vec::from_iter(runs.map(|it| Cow::Owned(it.concat()))))
    }
}

/// Removes the differences in case, and those between equivalent encodings of a character.
pub(crate) fn fold_case(text: &str) -> String {
    match text.is_ascii() {
        true => text.to_ascii_lowercase(),
        false => text.nfd().default_case_fold().nfc().collect(),
    }
}

/// Like [`fold_case`], but also removes accents, invisible characters, and variants such as full-width letters.
pub(crate) fn fold(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    let mut plain = String::with_capacity(text.len());
    let characters = text.chars().map(|it| if OTHER_APOSTROPHES.contains(&it) { '\'' } else { it });
    for character in characters.nfkd().default_case_fold().nfkd() {
        match without_stroke(character) {
            Some(letters) => plain.push_str(letters),
            None if is_ignored(character) => {}
            None => plain.push(character),
        }
    }
    plain.nfc().collect()
}

/// Replaces the Latin letters that Unicode does not decompose, as people type them on other keyboards.
fn without_stroke(letter: char) -> Option<&'static str> {
    Some(match letter {
        'æ' => "ae",
        'œ' => "oe",
        'þ' => "th",
        'đ' | 'ð' => "d",
        'ħ' => "h",
        'ı' => "i",
        'ł' => "l",
        'ø' => "o",
        'ŧ' => "t",
        _ => return None,
    })
}

/// Returns true for accents and for characters that only affect the display. Other marks are kept, because they are vowels
/// in Indic scripts, and distinguish consonants in Japanese.
fn is_ignored(character: char) -> bool {
    match character {
        ..'\u{a0}' => false,
        // A zero-width space separates words.
        '\u{200b}' => false,
        // Accents, and the optional points of Hebrew and Arabic.
        '\u{300}'..='\u{36f}'
        | '\u{591}'..='\u{5c7}'
        | '\u{610}'..='\u{670}'
        | '\u{1ab0}'..='\u{1aff}'
        | '\u{1dc0}'..='\u{1dff}'
        | '\u{20d0}'..='\u{20ff}'
        | '\u{fe20}'..='\u{fe2f}'
            if character.general_category_group() == GeneralCategoryGroup::Mark =>
        {
            true
        }
        // The Arabic elongation, variation selectors and skin tones.
        '\u{640}'
        | '\u{fe00}'..='\u{fe0f}'
        | '\u{1f3fb}'..='\u{1f3ff}'
        | '\u{e0100}'..='\u{e01ef}' => true,
        _ => character.general_category() == GeneralCategory::Format,
    }
}

/// Returns true for the blocks of Chinese, Japanese, Thai, Lao, Burmese and Khmer. Korean has spaces, but attaches
/// particles to its words, so it is treated in the same way.
pub(crate) fn is_unspaced(character: char) -> bool {
    matches!(
        character,
        '\u{e00}'..='\u{eff}'
            | '\u{1000}'..='\u{109f}'
            | '\u{1100}'..='\u{11ff}'
            | '\u{1780}'..='\u{17ff}'
            | '\u{3005}'..='\u{31ff}'
            | '\u{3400}'..='\u{9fff}'
            | '\u{ac00}'..='\u{d7ff}'
            | '\u{f900}'..='\u{faff}'
            | '\u{20000}'..='\u{3ffff}'
    )
}

/// Returns `None` for a separator.
fn kind_of(character: char) -> Option<Kind> {
    use GeneralCategoryGroup::{Letter, Mark, Number};
    if character.is_ascii() {
        return character.is_ascii_alphanumeric().then_some(Kind::Spaced);
    }
    match character.general_category_group() {
        Letter | Mark | Number if is_unspaced(character) => Some(Kind::Unspaced),
        Letter | Mark | Number => Some(Kind::Spaced),
        _ => character.is_emoji_char().then_some(Kind::Emoji),
    }
}

/// Splits folded text into words.
pub(crate) fn words(mut rest: &str) -> impl Iterator<Item = Word<'_>> {
    std::iter::from_fn(move || {
        let (start, first, kind) =
            rest.char_indices().find_map(|(at, it)| Some((at, it, kind_of(it)?)))?;
        let text = &rest[start..];
        let length = match kind {
            Kind::Spaced => spaced_length(text),
            Kind::Unspaced => first.len_utf8(),
            // A flag consists of two characters.
            Kind::Emoji => text.graphemes(true).next().map_or(text.len(), str::len),
        };
        rest = &text[length..];
        Some(Word { kind, text: &text[..length] })
    })
}

/// Returns the length of the word of letters and digits that starts the text.
fn spaced_length(text: &str) -> usize {
    let part_length =
        |rest: &str| rest.find(|it| kind_of(it) != Some(Kind::Spaced)).unwrap_or(rest.len());
    let mut length = part_length(text);
    for _ in 1..WORD_PARTS_MAX {
        match text[length..].strip_prefix(APOSTROPHES).map(part_length) {
            None | Some(0) => break,
            Some(part) => length += 1 + part,
        }
    }
    length
}

/// Returns the text under which an index stores a word. A single character is too common to be useful, so it is stored
/// together with the next one.
pub(crate) fn term(word: Word<'_>, next: Option<&Word<'_>>) -> String {
    match next.filter(|next| word.kind == Kind::Unspaced && next.kind == Kind::Unspaced) {
        Some(next) => [word.text, next.text].concat(),
        None => word.text[..word.text.floor_char_boundary(TERM_BYTES_MAX)].to_owned(),
    }
}

/// Adds the terms of a text, until there are `count` of them.
pub(crate) fn add_terms(text: &str, terms: &mut BTreeSet<String>, count: usize) {
    let folded = fold(text);
    let mut words = words(&folded).peekable();
    while terms.len() < count
        && let Some(word) = words.next()
    {
        for text in word.spellings() {
            if terms.len() < count {
                terms.insert(term(Word { text: &text, ..word }, words.peek()));
            }
        }
    }
}
