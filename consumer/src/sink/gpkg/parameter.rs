//! Values for the parameters of a statement.

use rusqlite::{
    Result, ToSql,
    types::{Assign, Value},
};

/// A value of any type. It can borrow a text, which spares a copy.
pub(super) enum SqlParameter<'a> {
    Text(&'a str),
    Owned(Value),
}

impl SqlParameter<'_> {
    pub(super) const NULL: Self = Self::Owned(Value::Null);

    pub(super) fn owned(value: impl Into<Value>) -> Self {
        Self::Owned(value.into())
    }
}

impl ToSql for SqlParameter<'_> {
    fn to_sql(&self, target: Assign<'_>) -> Result<()> {
        match self {
            Self::Text(text) => text.to_sql(target),
            Self::Owned(value) => value.to_sql(target),
        }
    }
}
