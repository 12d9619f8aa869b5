//! Splits the text of a filter into tokens.

use super::{order::DecimalDigits, wrong};
use crate::Fault;

const SYMBOLS: [&str; 10] = ["<>", "!=", "<=", ">=", "=", "<", ">", "(", ")", ","];

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Token {
    /// A keyword, or a name without quotes and dots.
    Word(String),
    /// The parts of any other name.
    Name(Vec<String>),
    /// A text with its backslashes.
    Text(String),
    Number(String),
    Symbol(&'static str),
    End,
}

/// What a backslash before a quote does.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Backslashes {
    Escape,
    Plain,
}

/// Returns each token with its offset. The last one is [`Token::End`].
pub(super) fn tokens(text: &str, backslashes: Backslashes) -> Result<Vec<(usize, Token)>, Fault> {
    let (mut all, mut rest) = (Vec::new(), text.trim_start());
    while !rest.is_empty() {
        let at = text.len() - rest.len();
        all.push((
            at,
            take(&mut rest, backslashes).map_err(|problem| wrong(text, at, problem))?,
        ));
        rest = rest.trim_start();
    }
    all.push((text.len(), Token::End));
    Ok(all)
}

fn take(rest: &mut &str, backslashes: Backslashes) -> Result<Token, &'static str> {
    if let Some(symbol) = SYMBOLS.into_iter().find(|it| rest.starts_with(it)) {
        *rest = &rest[symbol.len()..];
        return Ok(Token::Symbol(symbol));
    }
    if rest.starts_with('\'') {
        return quoted(rest, '\'', backslashes).map(Token::Text);
    }
    if rest.starts_with(|it: char| it.is_ascii_digit() || "+-.".contains(it)) {
        let is_sign = |at: usize, letter| {
            "+-".contains(letter) && (at == 0 || rest[..at].ends_with(['e', 'E']))
        };
        let end = rest
            .char_indices()
            .find(|&(at, it)| !(is_of_word(it) || it == '.' || is_sign(at, it)));
        let digits;
        (digits, *rest) = rest.split_at(end.map_or(rest.len(), |it| it.0));
        return DecimalDigits::of(digits)
            .map(|_| Token::Number(digits.trim_start_matches('+').to_owned()))
            .ok_or("that is no number; hint: write a text in single quotes, and a name that begins with a digit in double quotes");
    }
    let (is_quoted, mut parts) = (rest.starts_with('"'), vec![part_of_name(rest)?]);
    while let Some(after) = rest.strip_prefix('.') {
        *rest = after;
        parts.push(part_of_name(rest)?);
    }
    if parts.len() == 1 && !is_quoted {
        return Ok(Token::Word(parts.remove(0)));
    }
    Ok(Token::Name(parts))
}

fn is_of_word(letter: char) -> bool {
    // Many scripts have marks that are no letters.
    letter.is_ascii_alphanumeric()
        || "_:".contains(letter)
        || !(letter.is_ascii() || letter.is_whitespace())
}

fn part_of_name(rest: &mut &str) -> Result<String, &'static str> {
    if rest.starts_with('"') {
        return quoted(rest, '"', Backslashes::Plain);
    }
    let word;
    (word, *rest) = rest.split_at(rest.find(|it| !is_of_word(it)).unwrap_or(rest.len()));
    match word {
        "" => Err(
            "expected a name, a value or a comparison; hint: write a name with other characters in double quotes",
        ),
        _ => Ok(word.to_owned()),
    }
}

/// Takes text in quotes, in which two quotes stand for one.
fn quoted(rest: &mut &str, quote: char, backslashes: Backslashes) -> Result<String, &'static str> {
    let mut text = String::new();
    loop {
        let whole = *rest;
        let piece;
        (piece, *rest) = rest[1..]
            .split_once(quote)
            .ok_or("the quote is not closed; hint: write a quote within quotes twice")?;
        text += piece;
        let last_backslashes = piece.len() - piece.trim_end_matches('\\').len();
        if backslashes == Backslashes::Escape && last_backslashes % 2 == 1 {
            // The next piece begins after this quote.
            *rest = &whole[1 + piece.len()..];
        } else if !rest.starts_with(quote) {
            return Ok(text);
        }
        text.push(quote);
    }
}

/// Returns the character that CQL2 means by a backslash and a letter.
pub(super) fn escaped(letter: char) -> Option<char> {
    let at = r"abtnvfr'\".find(letter)?;
    "\x07\x08\t\n\x0b\x0c\r'\\".chars().nth(at)
}

/// Resolves the escapes of a text. Any other backslash stays.
pub(super) fn unescaped(text: &str) -> String {
    let mut letters = text.chars().peekable();
    let mut plain = String::new();
    while let Some(letter) = letters.next() {
        let meant = letters.peek().copied().and_then(escaped);
        match meant.filter(|_| letter == '\\') {
            Some(meant) => {
                letters.next();
                plain.push(meant);
            }
            None => plain.push(letter),
        }
    }
    plain
}
