//! Properties that the user adds to each synthetic feature.

use std::str::FromStr;

use geoclaim_common::Fault;
use serde_json::{Map, Value};

/// Properties that the generator writes itself.
const GENERATED: [&str; 2] = ["version", "islands"];

/// Members of a JSON object, each after a comma.
#[derive(Clone, Debug, Default)]
pub(crate) struct FixedProperties(pub(super) String);

impl FromStr for FixedProperties {
    type Err = Fault;

    fn from_str(text: &str) -> Result<Self, Fault> {
        let properties: Map<String, Value> = serde_json::from_str(text).map_err(|error| {
            Fault::configuration(message!(
                r#"cannot read the properties: {error}; hint: give a JSON object, such as {{"risk": 3}}"#
            ))
        })?;

        let mut members = String::new();
        for (name, value) in properties {
            if GENERATED.contains(&name.as_str()) {
                return Err(Fault::configuration(message!(
                    "cannot add the property {name}: the load test sets it; hint: leave it out"
                )));
            }
            members += &format!(",{}:{value}", Value::String(name));
        }
        Ok(Self(members))
    }
}
