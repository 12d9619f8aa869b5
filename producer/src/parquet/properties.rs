//! Collects the values of a row, and writes them as its properties, in the order of their names.

use std::{collections::BTreeMap, ops::Range};

use serde_json::Value;

/// Properties of one row after the other. All rows have the same names.
pub(super) struct RowProperties {
    /// Each name in JSON with a colon, and the index of its value.
    members: Vec<(String, usize)>,
    /// Index of the value of the property `id`.
    id: Option<usize>,
    text: Vec<u8>,
    values: Vec<Range<usize>>,
}

impl RowProperties {
    /// The names are in the order in which the values are added. Of two equal ones, the last counts.
    pub(super) fn new<'n>(names: impl Iterator<Item = &'n str>) -> Self {
        let places = BTreeMap::from_iter(names.zip(0..));
        let member = |(name, at): (&&str, &usize)| (format!("{}:", Value::from(*name)), *at);
        Self {
            members: places.iter().map(member).collect(),
            id: places.get("id").copied(),
            text: Vec::new(),
            values: Vec::new(),
        }
    }

    /// Begins the next row.
    pub(super) fn clear(&mut self) {
        self.text.clear();
        self.values.clear();
    }

    /// Adds the next value, which `write` appends as JSON.
    pub(super) fn add_with(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        let start = self.text.len();
        write(&mut self.text);
        self.values.push(start..self.text.len());
    }

    pub(super) fn add(&mut self, value: &(impl serde::Serialize + ?Sized)) {
        // Writing JSON values to memory cannot fail.
        self.add_with(|to| drop(serde_json::to_writer(to, value)));
    }

    /// Returns the size of the values.
    pub(super) fn bytes(&self) -> usize {
        self.text.len()
    }

    pub(super) fn value(&self, at: usize) -> &[u8] {
        &self.text[self.values[at].clone()]
    }

    /// Returns the property `id`, if it is a string or a number.
    pub(super) fn id(&self) -> Option<&[u8]> {
        Some(self.value(self.id?)).filter(|it| matches!(it, [b'"' | b'-' | b'0'..=b'9', ..]))
    }

    pub(super) fn write(&self, to: &mut Vec<u8>) {
        to.push(b'{');
        for (number, (name, at)) in self.members.iter().enumerate() {
            if number > 0 {
                to.push(b',');
            }
            to.extend_from_slice(name.as_bytes());
            to.extend_from_slice(self.value(*at));
        }
        to.push(b'}');
    }
}
