//! Splits the text of a filter into tokens.

use super::{fault_at, order::DecimalDigits};
use crate::{Fault, Message};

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
    let mut tokens = Vec::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let at = text.len() - rest.len();
        let token = take(&mut rest, backslashes).map_err(|problem| fault_at(text, at, problem))?;
        tokens.push((at, token));
        rest = rest.trim_start();
    }
    tokens.push((text.len(), Token::End));
    Ok(tokens)
}

/// Takes the next token from the start of `rest`.
fn take(rest: &mut &str, backslashes: Backslashes) -> Result<Token, Message> {
    if let Some(symbol) = SYMBOLS.into_iter().find(|symbol| rest.starts_with(symbol)) {
        *rest = &rest[symbol.len()..];
        return Ok(Token::Symbol(symbol));
    }
    if rest.starts_with('\'') {
        return quoted(rest, '\'', backslashes).map(Token::Text);
    }
    if rest.starts_with(|letter: char| letter.is_ascii_digit() || "+-.".contains(letter)) {
        return take_number(rest);
    }
    take_name(rest)
}

fn take_number(rest: &mut &str) -> Result<Token, Message> {
    let end = rest
        .char_indices()
        .find(|&(at, letter)| {
            let is_sign = "+-".contains(letter) && (at == 0 || rest[..at].ends_with(['e', 'E']));
            !(is_word_character(letter) || letter == '.' || is_sign)
        })
        .map_or(rest.len(), |(at, _)| at);
    let (digits, after) = rest.split_at(end);
    *rest = after;

    if DecimalDigits::of(digits).is_none() {
        return Err(message!(
            "that is no number; hint: write a text in single quotes, and a name that begins with a digit in double quotes"
        ));
    }
    Ok(Token::Number(digits.trim_start_matches('+').to_owned()))
}

fn take_name(rest: &mut &str) -> Result<Token, Message> {
    let is_quoted = rest.starts_with('"');
    let mut parts = vec![part_of_name(rest)?];
    while let Some(after) = rest.strip_prefix('.') {
        *rest = after;
        parts.push(part_of_name(rest)?);
    }
    if parts.len() == 1 && !is_quoted {
        return Ok(Token::Word(parts.remove(0)));
    }
    Ok(Token::Name(parts))
}

fn is_word_character(letter: char) -> bool {
    // Many scripts have marks that are no letters.
    letter.is_ascii_alphanumeric()
        || "_:".contains(letter)
        || !(letter.is_ascii() || letter.is_whitespace())
}

fn part_of_name(rest: &mut &str) -> Result<String, Message> {
    if rest.starts_with('"') {
        return quoted(rest, '"', Backslashes::Plain);
    }
    let end = rest
        .find(|letter| !is_word_character(letter))
        .unwrap_or(rest.len());
    let (word, after) = rest.split_at(end);
    *rest = after;
    match word {
        "" => Err(message!(
            "expected a name, a value or a comparison; hint: write a name with other characters in double quotes"
        )),
        _ => Ok(word.to_owned()),
    }
}

/// Takes text in quotes, in which two quotes stand for one. With `Backslashes::Escape`, a quote
/// after an odd number of backslashes does not end the text either.
fn quoted(rest: &mut &str, quote: char, backslashes: Backslashes) -> Result<String, Message> {
    let mut text = String::new();
    loop {
        // `rest` begins with the quote before the next piece.
        let (piece, after_quote) = rest[1..].split_once(quote).ok_or(message!(
            "the quote is not closed; hint: write a quote within quotes twice"
        ))?;
        text += piece;

        let last_backslashes = piece.len() - piece.trim_end_matches('\\').len();
        if backslashes == Backslashes::Escape && last_backslashes % 2 == 1 {
            // The next piece begins after this quote.
            *rest = &rest[1 + piece.len()..];
        } else {
            *rest = after_quote;
            if !after_quote.starts_with(quote) {
                return Ok(text);
            }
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
        if letter == '\\'
            && let Some(meant) = letters.peek().copied().and_then(escaped)
        {
            letters.next();
            plain.push(meant);
        } else {
            plain.push(letter);
        }
    }
    plain
}
