//! Second round of the demo: the sample is published again, with one change.

use geoclaim::{ConsumeReport, PublishReport, Source, Verified, areas::Area};
use geoclaim_geometry::geojson::BodyCrs;
use serde::Serialize;

use super::{FEATURES, directory::DemoDirectory, island, pipeline};
use crate::{
    failure::Failure,
    output::{self, strong},
    signals::Stop,
};

/// A text of the sample, and what the second round has instead.
const CHANGE: [&str; 2] = [
    r#""name":"Iceland","#,
    r#""name":"Iceland","capital":"Reykjavík","#,
];

/// Result of the second round.
#[derive(Debug, Serialize)]
pub(super) struct DemoUpdate {
    publish: PublishReport,
    consume: ConsumeReport,
    pub(super) verify: Verified,
}

impl DemoUpdate {
    /// Publishes the changed sample, brings the copy up to date, and verifies it.
    pub(super) async fn run(
        areas: &[Area],
        directory: &DemoDirectory,
        stop: &Stop,
    ) -> Result<Self, Failure> {
        let changed = String::from_utf8_lossy(FEATURES).replace(CHANGE[0], CHANGE[1]);
        let sources = vec![Source::bytes("sample", changed), island::source()];
        Ok(Self {
            publish: pipeline::publish_all(sources, BodyCrs::Wgs84, directory, stop).await?,
            consume: pipeline::consume_all(areas, directory, stop).await?.0,
            verify: pipeline::verify(areas, directory).await?,
        })
    }

    pub(super) fn print(&self) {
        output::line(&format!(
            "\nThen Iceland got a new property, and all {} features were published again:\n{} sent, {} applied, {} downloaded. The copy was verified: it is {}.",
            self.publish.read,
            strong(self.publish.published),
            strong(self.consume.applied),
            self.consume.fetched,
            strong(if self.verify.is_equal() {
                "equal"
            } else {
                "not equal"
            }),
        ));
    }
}
