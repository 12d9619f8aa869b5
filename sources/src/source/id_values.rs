//! Makes an id from the values of a key, which can have other types than its columns.
#![warn(clippy::too_many_lines, clippy::match_bool)]

use geoclaim_common::{
    Message,
    values::{Cell, CellType, JsonWriter, Spelling, TimeKind},
};

use crate::identity::{joined_id, number_id};

/// What the ids of a table are, as far as that decides how they are spelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IdSpelling {
    /// Whole numbers.
    Integer,
    /// UUIDs in lower case.
    Uuid,
    /// Any text.
    Text,
}

/// What a reader of ids knows about their table.
#[derive(Clone, Debug)]
pub struct IdColumns {
    /// The columns that the ids are made from; none if they have no name.
    pub key: Vec<String>,
    /// The type of each value in an id; `Null` if it is unknown.
    pub kinds: Vec<CellType>,
    /// All columns of the table.
    pub all: Vec<String>,
    /// What the ids are.
    pub spelling: IdSpelling,
}

/// Returns whether a text begins with a letter, and has no digits.
pub(super) fn is_word(text: &str) -> bool {
    text.starts_with(char::is_alphabetic) && !text.contains(|letter: char| letter.is_ascii_digit())
}

impl IdSpelling {
    /// Returns an id as the table has it.
    pub fn respelled(self, id: String) -> String {
        let canonical = match self {
            Self::Integer => number_id(id.clone())
                .parse::<i128>()
                .ok()
                .map(|number| number.to_string()),
            Self::Uuid => uuid::Uuid::try_parse(&id).ok().map(|uuid| uuid.to_string()),
            Self::Text => None,
        };
        canonical.unwrap_or(id)
    }
}

fn shown(value: &Cell<'_>) -> String {
    JsonWriter::new(Spelling::Parquet).text(value)
}

fn is_integer(kind: &CellType) -> bool {
    use CellType::{Int8, Int16, Int32, Int64, Uint8, Uint16, Uint32, Uint64};
    matches!(
        kind,
        Int8 | Int16 | Int32 | Int64 | Uint8 | Uint16 | Uint32 | Uint64
    )
}

/// Returns whether a type has numbers with decimals.
fn is_fractional(kind: &CellType) -> bool {
    use CellType::{Decimal, Float16, Float32, Float64, Numeric};
    matches!(kind, Float16 | Float32 | Float64 | Decimal { .. } | Numeric)
}

fn is_temporal(kind: &CellType) -> bool {
    use CellType::{Date, Time, TimeText, Timestamp};
    matches!(kind, Date | Time(_) | Timestamp { .. } | TimeText(_))
}

/// Returns the integer that a value is, unless it can be a rounded one, as `1.2e+11` can.
fn to_integer(value: Cell<'_>) -> Option<Cell<'_>> {
    match value {
        Cell::Text(text) | Cell::Decimal(text) => {
            let digits = IdSpelling::Integer.respelled(text.trim().to_owned());
            digits.parse().ok().map(Cell::Whole)
        }
        // From 2^53 on for a double, and 2^24 for a single, not every integer is exact.
        Cell::Real(real) if real.abs() >= 2_f64.powi(53) => None,
        Cell::Single(real) if real.abs() >= 2_f32.powi(24) => None,
        other => other.converted(&CellType::Int64),
    }
}

fn to_boolean(value: &Cell<'_>) -> Option<Cell<'static>> {
    match shown(value).trim_matches('"').to_lowercase().as_str() {
        "true" | "t" | "1" => Some(Cell::Boolean(true)),
        "false" | "f" | "0" => Some(Cell::Boolean(false)),
        _ => None,
    }
}

/// Converts a value to a date or time type. Returns `None` if a date would lose its time of day, or
/// if only one of the value and the type has a zone.
fn to_time<'a>(value: Cell<'a>, kind: &CellType) -> Option<Cell<'a>> {
    if *kind == CellType::Date {
        // pandas has its dates as times at midnight.
        const DAY_NANOS: i128 = 86_400_000_000_000;
        let local = CellType::TimeText(TimeKind::LocalTimestamp);
        let Cell::Moment { nanos, .. } = value.converted(&local)? else {
            return None;
        };
        if nanos % DAY_NANOS != 0 {
            return None;
        }
        return i32::try_from(nanos / DAY_NANOS).ok().map(Cell::Date);
    }

    let has_zone = matches!(
        kind,
        CellType::Timestamp { zone: Some(_), .. } | CellType::TimeText(TimeKind::Timestamp)
    );
    let time = value.converted(kind)?;
    (!matches!(time, Cell::Moment { is_utc, .. } if is_utc != has_zone)).then_some(time)
}

/// Returns a value in the type of its column, or `None` if it does not fit.
fn convert_to_key_type<'a>(value: Cell<'a>, kind: &CellType) -> Option<Cell<'a>> {
    if is_integer(kind) {
        to_integer(value)
    } else if is_temporal(kind) {
        to_time(value, kind)
    } else if is_fractional(kind) {
        to_fractional(value, kind)
    } else {
        match kind {
            CellType::Uuid => value.converted(kind),
            CellType::Boolean => to_boolean(&value),
            _ => Some(value),
        }
    }
}

fn to_fractional<'a>(value: Cell<'a>, kind: &CellType) -> Option<Cell<'a>> {
    match value {
        Cell::Text(text) if text.parse::<f64>().is_err() => None,
        Cell::Text(text) => Cell::Decimal(text).converted(kind),
        other => other.converted(kind),
    }
}

/// Returns a value in the type of its column, as JSON. The error says why that is impossible.
fn to_typed_json(value: &Cell<'_>, kind: &CellType) -> Result<String, Message> {
    let is_number = matches!(
        value,
        Cell::Whole(_) | Cell::Single(_) | Cell::Real(_) | Cell::Decimal(_)
    );
    if is_number && matches!(kind, CellType::Text | CellType::Json) {
        return Err(message!(
            "{} is a number, but the key has texts, which can differ in leading zeros; hint: give the ids as text",
            shown(value)
        ));
    }

    let Some(converted) = convert_to_key_type(value.clone(), kind) else {
        let wanted = if is_integer(kind) {
            message!("integers; hint: write each with all its digits, and nothing else")
        } else {
            message!("values of the type {kind}; hint: correct it")
        };
        return Err(message!(
            "{} does not fit the key, which has {wanted}",
            shown(value)
        ));
    };

    // This spelling gives equal numbers the same text, so that `1.0` is `1`.
    let spelling = if is_fractional(kind) {
        Spelling::Copy
    } else {
        Spelling::Parquet
    };
    Ok(JsonWriter::new(spelling).text(&converted))
}

impl IdColumns {
    pub(super) fn has(&self, name: &str) -> bool {
        self.all
            .iter()
            .any(|column| column.eq_ignore_ascii_case(name))
    }

    /// Returns whether one key can give several ids, as `1.5` and `1.50` do, because the ids keep the spelling of
    /// their source.
    pub fn has_free_spelling(&self) -> bool {
        self.kinds
            .iter()
            .any(|kind| is_fractional(kind) || is_temporal(kind) || *kind == CellType::Boolean)
    }

    /// Returns the id for the values of the key, or for one value that is the whole id. Equal keys get the same one.
    ///
    /// # Errors
    /// Returns why they are no id of the table.
    pub fn id_of(&self, values: &[Cell<'_>]) -> Result<String, Message> {
        match (values, self.kinds.len()) {
            // One text can be a whole composite id: its parts are escaped, and joined by `/`.
            ([Cell::Text(id)], 2..) if id.contains('/') => {
                let parts: Vec<_> = id
                    .split('/')
                    .map(|part| Cell::Text(part.replace("%2F", "/").replace("%25", "%").into()))
                    .collect();
                return self.id_of(&parts);
            }
            // A word is the id of no feature, so it is harmless. With digits, as in `roads.7`, it can
            // be meant for a feature, and must fit the key.
            ([Cell::Text(id)], 1) if self.spelling != IdSpelling::Text && is_word(id) => {
                return Ok(self.spelling.respelled(id.to_string()));
            }
            _ => {}
        }

        if values.len() != self.kinds.len() {
            return Err(message!(
                "the key has {} columns {:?}, and the id has a value for {}; hint: give each column, or join their values with \"/\"",
                self.kinds.len(),
                self.key,
                values.len()
            ));
        }

        let parts: Result<Vec<_>, _> = values
            .iter()
            .zip(&self.kinds)
            .map(|(value, kind)| match value {
                Cell::Json(json) => to_typed_json(&Cell::of_untyped(json), kind),
                _ => to_typed_json(value, kind),
            })
            .collect();
        joined_id(&parts?).ok_or_else(|| message!("it is no valid id; hint: correct or remove it"))
    }
}
