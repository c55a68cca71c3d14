//! Splits text into tokens. Keywords are ordinary words, so that fields can have their names.

use crate::error::{Result, error_at};

/// Longer symbols precede their prefixes.
const SYMBOLS: [&str; 18] =
    ["<=", ">=", "<>", "!=", "==", "=", "<", ">", "(", ")", "[", "]", ",", ".", ":", ";", "*", "/"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Word,
    QuotedName,
    String,
    Number,
    Symbol,
    End,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Token<'a> {
    pub kind: Kind,
    /// The token as written, including quotes.
    pub text: &'a str,
    pub at: usize,
}

impl Token<'_> {
    /// Returns true if the token is this keyword or symbol.
    pub(super) fn is(&self, text: &str) -> bool {
        self.text.eq_ignore_ascii_case(text)
    }

    pub(super) fn is_any(&self, texts: &[&str]) -> bool {
        texts.iter().any(|it| self.is(it))
    }

    /// Returns the text without quotes and escapes.
    pub(super) fn content(&self) -> String {
        if !matches!(self.kind, Kind::QuotedName | Kind::String) {
            return self.text.to_owned();
        }
        let quote = &self.text[..1];
        self.text[1..self.text.len() - 1].replace(&quote.repeat(2), quote)
    }
}

pub(super) fn starts_word(it: char) -> bool {
    unicode_ident::is_xid_start(it) || matches!(it, '_' | '$')
}

pub(super) fn continues_word(it: char) -> bool {
    unicode_ident::is_xid_continue(it) || it == '$'
}

/// Returns the tokens, of which the last is [`Kind::End`].
pub(super) fn tokens(text: &str) -> Result<Vec<Token<'_>>> {
    let is_space = |it: char| it.is_whitespace() || matches!(it, '\u{feff}' | '\u{200b}');
    let mut tokens = Vec::<Token<'_>>::new();
    let mut rest = text;
    loop {
        rest = rest.trim_start_matches(is_space);
        let at = text.len() - rest.len();
        if rest.starts_with("--") {
            rest = rest.trim_start_matches(|it| it != '\n' && it != '\r');
        } else if let Some(comment) = rest.strip_prefix("/*") {
            let unclosed = || error_at(text, at, "the comment has no closing */");
            rest = comment.split_once("*/").ok_or_else(unclosed)?.1;
        } else if let Some(first) = rest.chars().next() {
            let (kind, length) = token(first, rest).map_err(|why| error_at(text, at, why))?;
            tokens.push(Token { kind, text: &rest[..length], at });
            rest = &rest[length..];
        } else {
            let at = tokens.last().map_or(0, |last| last.at + last.text.len());
            tokens.push(Token { kind: Kind::End, text: "", at });
            return Ok(tokens);
        }
    }
}

/// Returns the kind and the length in bytes of the token at the start of `rest`, whose first character is `first`.
fn token(first: char, rest: &str) -> Result<(Kind, usize), String> {
    let unsigned = rest.strip_prefix(['-', '+']).unwrap_or(rest);
    if unsigned.strip_prefix('.').unwrap_or(unsigned).starts_with(|it: char| it.is_ascii_digit()) {
        let continues = |pair: &&[u8]| {
            pair[1].is_ascii_alphanumeric()
                || matches!(pair, [_, b'.' | b'_'] | [b'e' | b'E', b'+' | b'-'])
        };
        return Ok((Kind::Number, 1 + rest.as_bytes().windows(2).take_while(continues).count()));
    }
    if let Some(symbol) = SYMBOLS.iter().find(|it| rest.starts_with(**it)) {
        return Ok((Kind::Symbol, symbol.len()));
    }
    match first {
        '-' | '+' => Ok((Kind::Symbol, 1)),
        '\'' => Ok((Kind::String, quoted_length(first, rest)?)),
        '"' | '`' => Ok((Kind::QuotedName, quoted_length(first, rest)?)),
        '‘' | '’' | '“' | '”' | '„' => Err(format!(
            "{first} is a typographic quote; write strings in straight single quotes, as in 'open'"
        )),
        '?' | '@' => Err(format!("unexpected {first}; write a parameter as :name")),
        '&' | '|' | '!' => {
            Err(format!("unexpected {first}; combine conditions with AND, OR and NOT"))
        }
        _ if starts_word(first) => {
            Ok((Kind::Word, rest.find(|it| !continues_word(it)).unwrap_or(rest.len())))
        }
        _ => Err(format!("unexpected character {first:?}")),
    }
}

fn quoted_length(quote: char, text: &str) -> Result<usize, String> {
    let unclosed =
        || format!("the closing {quote} is missing; to include a quote, write {quote}{quote}");
    let mut end = 0;
    while text[end..].starts_with(quote) {
        end += text[end + 1..].find(quote).ok_or_else(unclosed)? + 2;
    }
    Ok(end)
}
