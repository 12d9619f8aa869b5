//! A topic of the store that the sweep was not told about.

use std::{sync::Arc, time::Duration};

use geoclaim_common::{Fault, retention::LogRetention};
use geoclaim_producer::sweep::{BodyReference, ReferenceLog};

/// A log whose references are read, and of which nothing is deleted.
#[derive(Debug)]
pub(super) struct UnnamedLog(pub(super) Arc<dyn ReferenceLog>);

impl ReferenceLog for UnnamedLog {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn listed_names(&self) -> Result<Vec<String>, Fault> {
        self.0.listed_names()
    }

    fn state(&self) -> Option<&str> {
        self.0.state()
    }

    /// Nothing trims the topic, so its age would raise the boundary without end. Its bodies stay all the same, because
    /// each sweep reads all of its records.
    fn retention(&self) -> Result<LogRetention, Fault> {
        Ok(LogRetention {
            name: format!("topic {}", self.name()),
            kept: Duration::ZERO,
            earliest: None,
        })
    }

    fn read(
        &self,
        visit: &mut dyn FnMut(BodyReference<'_>) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        self.0.read(visit)
    }
}
