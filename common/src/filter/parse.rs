//! Grammar of a filter.

use std::cmp::Ordering::{self, Equal, Greater, Less};

use super::{
    Condition, Operand, OperandComparison, OperandSource, Wildcard, fault_at, folded,
    tokens::{Backslashes, Token, escaped, tokens, unescaped},
};
use crate::{
    Fault, ToMessage,
    values::{Cell, parse_time},
};

/// Maximum depth of parentheses and `NOT`.
const DEPTH: usize = 64;

/// Words that are no names.
const KEYWORDS: [&str; 7] = ["AND", "OR", "NOT", "IN", "LIKE", "BETWEEN", "IS"];

struct Parser<'a> {
    text: &'a str,
    tokens: Vec<(usize, Token)>,
    next: usize,
}

pub(super) fn condition(text: &str, backslashes: Backslashes) -> Result<Condition, Fault> {
    let mut parser = Parser {
        text,
        tokens: tokens(text, backslashes)?,
        next: 0,
    };
    let condition = parser.any(0)?;
    match parser.peek() {
        Token::End => Ok(condition),
        _ => Err(parser.fault_at_token(message!("expected AND, OR or the end; hint: write a text in single quotes, and a name with spaces in double quotes"))),
    }
}

fn compare(first: Operand, orders: &'static [Ordering], others: Vec<Operand>) -> Condition {
    Condition::Compare(OperandComparison {
        first,
        orders,
        others,
        is_typed: false,
    })
}

fn negated(condition: Condition, is_negated: bool) -> Condition {
    if is_negated {
        Condition::Not(Box::new(condition))
    } else {
        condition
    }
}

fn is_true(operand: Operand) -> Condition {
    let truth = Operand::new(operand.at, OperandSource::Literal(Cell::Boolean(true)));
    compare(operand, &[Equal], vec![truth])
}

impl Operand {
    fn new(at: usize, source: OperandSource) -> Self {
        Self {
            at,
            source,
            ignores_case: false,
        }
    }

    fn without_case(mut self) -> Self {
        if let OperandSource::Literal(Cell::Text(text)) = &mut self.source {
            *text = text.chars().map(folded).collect();
        }
        self.ignores_case = true;
        self
    }
}

impl Parser<'_> {
    fn peek(&self) -> &Token {
        &self.tokens[self.next].1
    }

    fn fault_at_token(&self, problem: impl ToMessage) -> Fault {
        fault_at(self.text, self.tokens[self.next].0, problem)
    }

    /// Moves past a keyword or a symbol, if it is next.
    fn takes(&mut self, expected: &str) -> bool {
        let is_next = match self.peek() {
            Token::Word(word) => word.eq_ignore_ascii_case(expected),
            Token::Symbol(symbol) => *symbol == expected,
            _ => false,
        };
        self.next += usize::from(is_next);
        is_next
    }

    fn expect(&mut self, expected: &str) -> Result<(), Fault> {
        if self.takes(expected) {
            return Ok(());
        }
        Err(self.fault_at_token(message!("expected {expected:?}; hint: add it")))
    }

    /// Reads one item or more, with a separator between them.
    fn list<T>(
        &mut self,
        separator: &str,
        item: impl Fn(&mut Self) -> Result<T, Fault>,
    ) -> Result<Vec<T>, Fault> {
        let mut items = vec![item(self)?];
        while self.takes(separator) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Reads conditions that are joined by `OR`.
    fn any(&mut self, depth: usize) -> Result<Condition, Fault> {
        self.list("OR", |parser| parser.all(depth))
            .map(Condition::Any)
    }

    /// Reads conditions that are joined by `AND`.
    fn all(&mut self, depth: usize) -> Result<Condition, Fault> {
        self.list("AND", |parser| parser.factor(depth))
            .map(Condition::All)
    }

    /// Reads an operand of `AND`: a negation, a condition in parentheses, or a predicate.
    fn factor(&mut self, depth: usize) -> Result<Condition, Fault> {
        if depth > DEPTH {
            return Err(self.fault_at_token(message!(
                "it is nested deeper than {DEPTH} levels; hint: simplify it"
            )));
        }

        if self.takes("NOT") {
            return Ok(Condition::Not(Box::new(self.factor(depth + 1)?)));
        }
        if self.takes("(") {
            let inner = self.any(depth + 1)?;
            self.expect(")")?;
            if self.takes("IS") {
                return self.test(inner, None);
            }
            return Ok(inner);
        }
        self.predicate()
    }

    /// Reads an operand and its test: a comparison, `IS`, `IN`, `BETWEEN`, `LIKE` or `ILIKE`. An
    /// operand without a test means `= TRUE`.
    fn predicate(&mut self) -> Result<Condition, Fault> {
        let first = self.operand()?;
        if let Some(orders) = self.comparison() {
            return Ok(compare(first, orders, vec![self.operand()?]));
        }
        if self.takes("IS") {
            return self.test(is_true(first.clone()), Some(first));
        }

        let is_negated = self.takes("NOT");
        // A literal such as a number or a text is no condition by itself.
        let is_value = match &first.source {
            OperandSource::Literal(value) => !matches!(value, Cell::Boolean(_) | Cell::Null),
            _ => false,
        };

        let condition = if self.takes("IN") {
            self.expect("(")?;
            let others = self.list(",", Self::operand)?;
            self.expect(")")?;
            compare(first, &[Equal], others)
        } else if self.takes("BETWEEN") {
            let lower_bound = compare(first.clone(), &[Greater, Equal], vec![self.operand()?]);
            self.expect("AND")?;
            let upper_bound = compare(first, &[Less, Equal], vec![self.operand()?]);
            Condition::All(vec![lower_bound, upper_bound])
        } else if self.takes("LIKE") {
            Condition::Like(first, self.pattern(false)?)
        } else if self.takes("ILIKE") {
            Condition::Like(first.without_case(), self.pattern(true)?)
        } else if is_negated || is_value {
            return Err(self.fault_at_token(
                message!("expected a comparison; hint: use =, <>, <, <=, >, >=, IN, LIKE, ILIKE, BETWEEN or IS NULL"),
            ));
        } else {
            is_true(first)
        };
        Ok(negated(condition, is_negated))
    }

    /// Reads what follows `IS`. Only an operand can be null.
    fn test(&mut self, truth: Condition, operand: Option<Operand>) -> Result<Condition, Fault> {
        let is_negated = self.takes("NOT");
        let condition = if self.takes("TRUE") {
            Condition::Holds(Box::new(truth))
        } else if self.takes("FALSE") {
            Condition::Holds(Box::new(negated(truth, true)))
        } else if let Some(operand) = operand {
            self.expect("NULL")?;
            Condition::IsNull(operand)
        } else {
            return Err(self.fault_at_token(message!("expected TRUE or FALSE; hint: add it")));
        };
        Ok(negated(condition, is_negated))
    }

    fn comparison(&mut self) -> Option<&'static [Ordering]> {
        let orders: &[Ordering] = match self.peek() {
            Token::Symbol("=") => &[Equal],
            Token::Symbol("<>" | "!=") => &[Less, Greater],
            Token::Symbol("<") => &[Less],
            Token::Symbol("<=") => &[Less, Equal],
            Token::Symbol(">") => &[Greater],
            Token::Symbol(">=") => &[Greater, Equal],
            _ => return None,
        };
        self.next += 1;
        Some(orders)
    }

    /// Reads the pattern of `LIKE` or `ILIKE`: a quoted text, which can be wrapped in `CASEI(…)`.
    fn pattern(&mut self, ignores_case: bool) -> Result<Vec<Wildcard>, Fault> {
        let is_wrapped = self.takes("CASEI");
        if is_wrapped {
            self.expect("(")?;
        }
        let Token::Text(text) = self.peek() else {
            return Err(self.fault_at_token(message!(
                "expected a pattern; hint: write it in single quotes, such as 'Z%'"
            )));
        };

        let folds_case = ignores_case || is_wrapped;
        let exactly = |letter| Wildcard::Exactly(if folds_case { folded(letter) } else { letter });
        let mut letters = text.chars();
        let mut pattern = Vec::new();
        while let Some(letter) = letters.next() {
            pattern.push(match letter {
                '%' => Wildcard::Many,
                '_' => Wildcard::One,
                '\\' => {
                    let next = letters.next().ok_or_else(|| {
                        self.fault_at_token(message!(
                            "the pattern ends with a backslash; hint: write it twice"
                        ))
                    })?;
                    exactly(escaped(next).unwrap_or(next))
                }
                _ => exactly(letter),
            });
        }

        self.next += 1;
        if is_wrapped {
            self.expect(")")?;
        }
        Ok(pattern)
    }

    fn operand(&mut self) -> Result<Operand, Fault> {
        let is_call = self.token_after_next() == Some(&Token::Symbol("("));
        if !(is_call && self.takes("CASEI")) {
            return self.plain_operand();
        }
        self.expect("(")?;
        let operand = self.plain_operand()?.without_case();
        self.expect(")")?;
        Ok(operand)
    }

    fn token_after_next(&self) -> Option<&Token> {
        self.tokens.get(self.next + 1).map(|(_, token)| token)
    }

    /// Reads a literal or the name of a column, without `CASEI` around it.
    fn plain_operand(&mut self) -> Result<Operand, Fault> {
        let (at, token) = self.tokens[self.next].clone();
        let is_call = self.token_after_next() == Some(&Token::Symbol("("));
        let has_argument = is_call || matches!(self.token_after_next(), Some(Token::Text(_)));

        let source = match token {
            Token::Text(text) => OperandSource::Literal(Cell::Text(unescaped(&text).into())),
            Token::Number(digits) => OperandSource::Literal(Cell::Decimal(digits.into())),
            Token::Name(parts) => OperandSource::Property(parts.join("."), parts),
            Token::Word(word) => match &*word.to_ascii_uppercase() {
                "TRUE" => OperandSource::Literal(Cell::Boolean(true)),
                "FALSE" => OperandSource::Literal(Cell::Boolean(false)),
                "NULL" => OperandSource::Literal(Cell::Null),
                // Without an argument, such a word is the name of a column.
                name @ ("DATE" | "TIME" | "TIMESTAMP" | "TIMESTAMPTZ") if has_argument => {
                    return self.time(name);
                }
                name if KEYWORDS.contains(&name) => {
                    return Err(self.fault_at_token(message!("expected a column or a value; hint: write a column with the name of a keyword in double quotes")));
                }
                _ if is_call => {
                    return Err(self.fault_at_token(message!("this function is not supported; hint: use only DATE, TIMESTAMP and CASEI, and areas for places")));
                }
                _ => OperandSource::Property(word.clone(), vec![word]),
            },
            Token::Symbol(_) | Token::End => {
                return Err(self.fault_at_token(message!(
                    "expected a column or a value; hint: complete the comparison"
                )));
            }
        };

        self.next += 1;
        Ok(Operand::new(at, source))
    }

    /// Reads a keyword such as `DATE` and its text, with or without parentheses.
    fn time(&mut self, keyword: &str) -> Result<Operand, Fault> {
        let at = self.tokens[self.next].0;
        self.next += 1;
        let is_call = self.takes("(");
        let parsed = match self.peek() {
            Token::Text(text) => parse_time(text),
            _ => None,
        };

        let checked = match (keyword, parsed) {
            ("DATE", Some(date @ Cell::Date(_))) => Ok(date),
            ("DATE", _) => Err(message!(
                "that is no date; hint: write it like DATE('2024-05-01')"
            )),
            ("TIME", Some(time @ Cell::Time(_))) => Ok(time),
            ("TIME", _) => Err(message!(
                "that is no time of day; hint: write it like TIME '12:00:00'"
            )),
            (_, Some(time)) if time.instant().is_some() => Ok(time),
            _ => Err(message!(
                "that is no time; hint: write it like TIMESTAMP('2024-05-01T12:00:00Z')"
            )),
        };
        let time = checked.map_err(|problem| self.fault_at_token(problem))?;

        self.next += 1;
        if is_call {
            self.expect(")")?;
        }
        Ok(Operand::new(at, OperandSource::Literal(time)))
    }
}
