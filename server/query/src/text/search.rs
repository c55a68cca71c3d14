//! Parses a search text, matches it with the texts of an actor, and scores the match.

use callboard_types::limits::{SEARCH_BYTES_MAX, SEARCH_WORDS_MAX};

use super::{Kind, Word, fold, term, words};
use crate::{field::Location, filter::Test, like::Pattern, value::Value};

/// Keyboards replace straight quotes with these, depending on the language.
const QUOTES: [char; 8] = ['"', '“', '”', '„', '«', '»', '「', '」'];
/// The punctuation that ends a group of adjacent words, as a space does.
const BREAKS: [char; 7] = [',', ';', '!', '?', '、', '。', '\u{200b}'];
/// The parameters of BM25: how quickly repetitions stop counting, and how much a field's length matters.
const SATURATION: f64 = 1.2;
const LENGTH_WEIGHT: f64 = 0.75;
/// The number of words that stands for the average length. A real average would make scores depend on other actors.
const USUAL_WORDS: f64 = 20.0;
/// What an occurrence counts if the word only has the prefix.
const PREFIX_WEIGHT: f64 = 0.5;
/// The most words for which the planner compares the numbers of entries.
const INDEX_TESTS_MAX: usize = 8;

/// A `SEARCH` condition.
#[derive(Debug)]
pub(crate) struct Search {
    /// The searched fields.
    pub locations: Vec<Location>,
    /// For each of these tests, every matching actor has an index entry that passes it. The longest words come first.
    pub index_tests: Vec<Test>,
    phrases: Vec<Phrase>,
}

/// Words that must be adjacent. There is at least one.
#[derive(Debug, PartialEq, Eq)]
struct Phrase {
    words: Vec<(Kind, String)>,
    ends_with_prefix: bool,
}

impl Search {
    /// Returns `None` if the text has no words. The error completes a sentence about the text.
    pub(crate) fn parse(locations: Vec<Location>, text: &str) -> Result<Option<Self>, String> {
        if text.len() > SEARCH_BYTES_MAX {
            let bytes = text.len();
            return Err(format!("has {bytes} bytes, but a search may have {SEARCH_BYTES_MAX}"));
        }
        let phrases = phrases(&fold(text));
        let count: usize = phrases.iter().map(|it| it.words.len()).sum();
        if count > SEARCH_WORDS_MAX {
            return Err(format!("has {count} words, but a search may have {SEARCH_WORDS_MAX}"));
        }
        let mut terms: Vec<_> = phrases.iter().flat_map(Phrase::terms).collect();
        terms.sort_by(|a, b| b.0.len().cmp(&a.0.len()).then_with(|| a.cmp(b)));
        terms.dedup();
        let index_tests =
            terms.into_iter().take(INDEX_TESTS_MAX).map(|(term, is_prefix)| match is_prefix {
                true => Test::Like(Pattern::starts_with(term)),
                false => Test::In([Value::Text(term)].into()),
            });
        let search = Self { locations, index_tests: index_tests.collect(), phrases };
        Ok(Some(search).filter(|it| !it.phrases.is_empty()))
    }

    /// Returns the score, or `None` if a phrase is missing. `fields` has the texts of each searched field.
    pub(crate) fn score(&self, fields: impl Iterator<Item = Vec<String>>) -> Option<f64> {
        let folded: Vec<Vec<_>> =
            fields.map(|texts| texts.iter().map(|it| fold(it)).collect()).collect();
        let split: Vec<Vec<Vec<_>>> = folded
            .iter()
            .map(|texts| texts.iter().map(|it| words(it).collect()).collect())
            .collect();
        let scores = self.phrases.iter().map(|phrase| {
            let of_fields = (1_u32..)
                .zip(&split)
                .map(|(position, texts)| phrase.score(texts) / f64::from(position));
            Some(of_fields.sum::<f64>()).filter(|it| *it > 0.0)
        });
        scores.sum()
    }
}

fn phrases(folded: &str) -> Vec<Phrase> {
    let sections: Vec<_> = folded.split(QUOTES).collect();
    let mut phrases = Vec::new();
    let mut is_last_open = false;
    for (position, section) in sections.iter().enumerate() {
        let is_quoted = position % 2 == 1;
        let is_break = |it: char| !is_quoted && (it.is_whitespace() || BREAKS.contains(&it));
        for group in section.split(is_break) {
            let words: Vec<_> = words(group).map(|it| (it.kind, it.joined())).collect();
            let Some((last_kind, _)) = words.last() else { continue };
            let is_closed = is_quoted && position + 1 < sections.len();
            // "c++" and "c#" must not find every word that starts with c.
            let is_complete = is_closed || group.ends_with(['+', '#']);
            is_last_open = *last_kind == Kind::Spaced && !is_complete;
            phrases.push(Phrase { words, ends_with_prefix: false });
        }
    }
    if let Some(last) = phrases.last_mut() {
        last.ends_with_prefix = is_last_open;
    }
    phrases
}

impl Phrase {
    /// Returns index terms that every matching text has, with true for those that are only the start of a term.
    fn terms(&self) -> Vec<(String, bool)> {
        let words: Vec<_> =
            self.words.iter().map(|(kind, text)| Word { kind: *kind, text }).collect();
        let is_unspaced = |at: usize| words.get(at).is_some_and(|it| it.kind == Kind::Unspaced);
        let terms = words.iter().enumerate().filter_map(|(at, word)| {
            // The text decides which character follows the last one.
            let ends_run = is_unspaced(at) && !is_unspaced(at + 1);
            let is_in_pair = ends_run && at > 0 && is_unspaced(at - 1);
            let is_prefix = ends_run || (self.ends_with_prefix && at + 1 == words.len());
            (!is_in_pair).then(|| (term(*word, words.get(at + 1)), is_prefix))
        });
        terms.collect()
    }

    /// Scores the texts of one field.
    fn score(&self, texts: &[Vec<Word<'_>>]) -> f64 {
        let length = texts.iter().map(Vec::len).sum::<usize>() as f64;
        let damping = SATURATION * (1.0 - LENGTH_WEIGHT + LENGTH_WEIGHT * length / USUAL_WORDS);
        let frequency: f64 = texts.iter().map(|it| self.frequency(it)).sum();
        frequency / (frequency + damping)
    }

    /// Counts the occurrences in a text.
    fn frequency(&self, text: &[Word<'_>]) -> f64 {
        let Some(((_, last), leading)) = self.words.split_last() else { return 0.0 };
        let is_found = |wanted: &str, word: Word<'_>| word.spellings().any(|it| it == wanted);
        let weights = text.windows(self.words.len()).map(|window| {
            let found = window[leading.len()];
            let has_prefix = || found.spellings().any(|it| it.starts_with(last));
            let weight = match is_found(last, found) {
                true => 1.0,
                false if self.ends_with_prefix && has_prefix() => PREFIX_WEIGHT,
                false => return 0.0,
            };
            let is_adjacent =
                leading.iter().zip(window).all(|(wanted, it)| is_found(&wanted.1, *it));
            if is_adjacent { weight } else { 0.0 }
        });
        weights.sum()
    }
}
