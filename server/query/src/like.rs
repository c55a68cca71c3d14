//! Patterns of LIKE and STARTS WITH.

/// The longest part between two `%` that contains a `_`. The time to search for such a part grows with its length.
const WILDCARD_PART_CHARS_MAX: usize = 64;

/// A pattern, split at each `%`. It has at least one part.
#[derive(Debug)]
pub(crate) struct Pattern(Vec<Part>);

#[derive(Debug, Default)]
struct Part {
    /// The text before the first `_`.
    literal: String,
    /// The characters from there on, with `None` for `_`.
    rest: Vec<Option<char>>,
}

impl Pattern {
    pub(crate) fn starts_with(prefix: String) -> Self {
        Self(vec![Part { literal: prefix, rest: Vec::new() }, Part::default()])
    }

    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut parts = Vec::new();
        let mut part = Part::default();
        let mut chars = text.chars();
        while let Some(next) = chars.next() {
            match next {
                '%' if parts.is_empty() => parts.push(std::mem::take(&mut part)),
                '%' if part.length() == 0 => {}
                '%' if !part.rest.is_empty() && part.length() > WILDCARD_PART_CHARS_MAX => {
                    return Err(format!(
                        "may have at most {WILDCARD_PART_CHARS_MAX} characters between two % if one of them is _"
                    ));
                }
                '%' => parts.push(std::mem::take(&mut part)),
                '_' => part.rest.push(None),
                '\\' => part.push(chars.next().unwrap_or('\\')),
                other => part.push(other),
            }
        }
        parts.push(part);
        Ok(Self(parts))
    }

    /// Returns the text that every match starts with.
    pub(crate) fn prefix(&self) -> &str {
        &self.0[0].literal
    }

    /// Returns true if every text with the [`prefix`](Self::prefix) matches.
    pub(crate) fn is_prefix(&self) -> bool {
        matches!(&self.0[..], [first, last] if first.rest.is_empty() && last.length() == 0)
    }

    pub(crate) fn matches(&self, text: &str) -> bool {
        let Some(rest) = self.0[0].strip(text) else { return false };
        let Some((last, middle)) = self.0[1..].split_last() else { return rest.is_empty() };
        let Some(rest) = middle.iter().try_fold(rest, |rest, part| part.find(rest)) else {
            return false;
        };
        if last.literal.len() > rest.len() {
            return false;
        }
        let start =
            rest.char_indices().rev().take(last.length()).last().map_or(rest.len(), |it| it.0);
        last.strip(&rest[start..]).is_some()
    }
}

impl Part {
    fn push(&mut self, literal: char) {
        if self.rest.is_empty() {
            self.literal.push(literal);
        } else {
            self.rest.push(Some(literal));
        }
    }

    fn length(&self) -> usize {
        self.literal.chars().count() + self.rest.len()
    }

    /// Matches at the start of the text, and returns the text after the match.
    fn strip<'a>(&self, text: &'a str) -> Option<&'a str> {
        let mut chars = text.strip_prefix(&self.literal)?.chars();
        let matches = self
            .rest
            .iter()
            .all(|wanted| chars.next().is_some_and(|it| wanted.unwrap_or(it) == it));
        matches.then_some(chars.as_str())
    }

    /// Returns the text after the first match.
    fn find<'a>(&self, text: &'a str) -> Option<&'a str> {
        // Preparing a search reads the whole literal, which a caller can make much longer than the text.
        if self.literal.len() > text.len() {
            return None;
        }
        if self.rest.is_empty() {
            return text.split_once(&self.literal).map(|it| it.1);
        }
        text.char_indices().find_map(|(at, _)| self.strip(&text[at..]))
    }
}
