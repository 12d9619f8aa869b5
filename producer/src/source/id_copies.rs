//! Finds left-out properties whose values the member `id` of GeoJSON repeats, and would publish after all.

use geoclaim_common::values::members;
use geoclaim_geometry::geojson::{Mending, member, scalar_text};

use crate::read::ColumnChoice;

/// The left-out properties that have equalled the id in each feature of a source so far.
#[derive(Debug, Default)]
pub(crate) struct IdCopies(Option<Vec<String>>);

impl IdCopies {
    pub(crate) fn names(&self) -> &[String] {
        self.0.as_deref().unwrap_or_default()
    }

    /// Compares a feature. One without an id proves nothing, and neither does a later one without the property.
    pub(super) fn see(&mut self, body: &[u8], choice: &ColumnChoice) {
        if self.0.as_ref().is_some_and(Vec::is_empty) {
            return;
        }
        let Some(id) = member(body, 0..body.len(), "id").and_then(|at| scalar_text(&body[at]))
        else {
            return;
        };
        let mended = Mending::of(body).apply(body);
        let body = mended.as_deref().unwrap_or(body);
        let properties = member(body, 0..body.len(), "properties");
        let properties = properties.and_then(|at| members(str::from_utf8(&body[at]).ok()?));
        let mut equal = Vec::new();
        let mut different = Vec::new();
        for (name, value) in properties.iter().flatten().filter(|it| !choice.has(&it.0)) {
            match scalar_text(value.get().as_bytes()) {
                Some(text) if text == id => equal.push(name.to_string()),
                Some(_) => different.push(name.to_string()),
                None => {}
            }
        }
        let names = self.0.get_or_insert(equal);
        names.retain(|it| !different.contains(it));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_left_out_property_that_always_equals_the_id_counts() {
        let choice = ColumnChoice {
            dropped: vec!["ssn".into(), "floors".into()],
            ..ColumnChoice::default()
        };
        let mut copies = IdCopies::default();
        for feature in [
            r#"{"id":1,"properties":{"ssn":"1","floors":1,"nr":1}}"#,
            r#"{"id":2,"properties":{"ssn":null,"floors":1,"nr":2}}"#,
            r#"{"properties":{"ssn":"3"}}"#,
        ] {
            copies.see(feature.as_bytes(), &choice);
        }
        assert_eq!(copies.names(), ["ssn"]);
    }
}
