//! Default names of a consumer: its group, and its name in the ledger.
//!
//! Topics and sinks store these names, so they must stay the same in later versions.

use std::path::Path;

use geoclaim_common::{Digest, Fault, Setting};

use super::ConsumeJob;
use crate::{
    copy::{LayerAddress, names_of_copies},
    sink::{DEFAULT_LAYER, SinkContext, SinkUrl},
};

/// Default group and name of a copy on Kafka, and start of the names of temporary groups.
const GROUP: &str = "geoclaim";

/// Start of the default name of a consumer of a local topic.
const LOCAL: &str = "local-";

impl ConsumeJob {
    /// Returns the sink and the layer, as the caller has named them.
    pub(super) fn layer_address(&self) -> LayerAddress<'_> {
        LayerAddress {
            url: self.url(),
            layer: self.options.layer.as_deref(),
        }
    }

    /// Refuses a job that would lose events to other jobs in the default group. A copy loses none,
    /// because it stores its own position.
    pub(super) fn check_group(&self) -> Result<(), Fault> {
        let has_own_group = self.group.is_some()
            || !self.has_lasting_group()
            || (self.connection.place().is_local() && self.url().is_some());
        if has_own_group || self.is_copy() {
            return Ok(());
        }

        let detail = message!(
            "cannot consume into this sink: it has no group, and sinks that share one take each other's events; hint: give it a group of its own (the name geoclaim continues a job that has run without one), or only read the state and what follows, and keep no position"
        );
        Err(Fault::configuration(detail)
            .about(Setting::Group)
            .about(Setting::WithoutGroup))
    }

    /// Returns the consumer group.
    pub(super) fn group_name(&self) -> String {
        if let Some(group) = &self.group {
            group.clone()
        } else if self.connection.place().is_local()
            && let Some(group) = self.group_of_layer()
        {
            group
        } else {
            GROUP.to_owned()
        }
    }

    /// Returns the group of the sink, with digits for a layer other than the default.
    fn group_of_layer(&self) -> Option<String> {
        let group = self.group_of_sink()?;
        let layer = self.options.layer.as_deref().unwrap_or(DEFAULT_LAYER);
        let layer = match self.url() {
            Some(SinkUrl::GeoPackage(_)) => layer.to_lowercase(),
            _ => layer.to_owned(),
        };
        Some(match &*layer {
            DEFAULT_LAYER => group,
            _ => format!("{group}-{}", eight_digits(&layer)),
        })
    }

    /// Returns a group for the sink and its consumer alone, so that they get all events.
    fn group_of_sink(&self) -> Option<String> {
        let (destination, digits) = match self.url()? {
            SinkUrl::GeoPackage(file) => (file, short_digest(file.as_ref())),
            SinkUrl::Postgis(url) => {
                // Without the user and the password.
                let server = url.rsplit('@').next().unwrap_or_default();
                // Each consumer has its own rows.
                let rows = match &self.name {
                    Some(consumer) => format!("{server} {consumer}"),
                    None => server.to_owned(),
                };
                return Some(format!("postgis-{}", eight_digits(&rows)));
            }
            #[cfg(feature = "objects")]
            SinkUrl::Objects(url) => {
                // Other areas and parameters need other copies.
                let areas: Vec<u64> = self
                    .areas
                    .matching(self.filter.as_ref())
                    .selected_digests()
                    .collect();
                let copies = format!("{url} {areas:?} {:?}", self.options.copies().parameters);
                (url, eight_digits(&copies))
            }
            SinkUrl::Http(url) => {
                // Without the user and the password.
                let url = url::Url::parse(url).ok()?;
                let service = &url[url::Position::BeforeHost..];
                return Some(format!("http-{}", eight_digits(service)));
            }
            SinkUrl::StandardOutput => return Some("stdout".to_owned()),
            _ => return None,
        };

        let name: String = Path::new(destination)
            .file_stem()
            .unwrap_or_default()
            .to_string_lossy()
            .chars()
            .take(40)
            .collect();
        Some(format!("{name}-{digits}"))
    }

    /// Returns the name that the consumer has in the ledger if the caller gives none. `topic_id` is
    /// the id of a local topic. If that was moved or recreated, the consumer keeps its name, and so its
    /// rows.
    pub(super) async fn default_name(&self, topic_id: Option<&str>) -> String {
        let name = self.first_name(topic_id);
        let is_of_topic = name.starts_with(LOCAL) && self.group.is_none() && self.name.is_none();
        if !is_of_topic {
            return name;
        }

        let earlier_name = async {
            let url = self.url().filter(|url| url.keeps_state())?;
            let context = SinkContext {
                is_shared: self.connection.table().is_some(),
                ..SinkContext::quiet(&name)
            };
            // Opening the sink for the job reports its errors.
            let sink = url.open(&self.options, context).await.ok()?;
            let names =
                names_of_copies(sink.replica()?.bookkeeping()?, &self.connection, topic_id?).await;
            let _ = sink.close().await;
            // Only a default name counts: the prefix with eight digits.
            names
                .ok()?
                .into_iter()
                .filter(|other| other.starts_with(LOCAL) && other.len() == name.len())
                .min()
        };
        earlier_name.await.unwrap_or(name)
    }

    /// Returns the default name of a consumer whose sink does not know the topic yet.
    fn first_name(&self, topic_id: Option<&str>) -> String {
        match (&self.group, topic_id) {
            (Some(name), _) => name.clone(),
            // Two topics can fill one GeoPackage. The id of a topic stays the same if its directory
            // is moved.
            (None, Some(id)) => format!("{LOCAL}{}", eight_digits(id)),
            (None, None) => GROUP.to_owned(),
        }
    }
}

/// Returns eight hexadecimal digits for a path.
fn short_digest(path: &Path) -> String {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    eight_digits(&path.to_string_lossy())
}

fn eight_digits(text: &str) -> String {
    Digest::of(text.as_bytes()).to_string()[..8].to_owned()
}

#[cfg(test)]
mod tests {
    use crate::{Connection, RegionEvent, Setting};

    #[tokio::test]
    async fn a_closure_needs_a_group_also_in_a_local_directory() {
        let folder = tempfile::tempdir().unwrap();
        let job = Connection::local(&folder).consume_with(async |_: RegionEvent| Ok(()));

        let refusal = job.until_end().await.unwrap_err();

        assert_eq!(refusal.settings(), [Setting::Group, Setting::WithoutGroup]);
    }

    #[test]
    fn each_local_layer_has_its_own_group_and_the_default_keeps_its_name() {
        for (sink, ignores_case) in [("a.gpkg", true), ("postgres://host/a", false)] {
            let job = || Connection::local("data").consume(sink);
            let group = |layer| job().layer(layer).group_name();
            assert_eq!(Some(group("features")), job().group_of_sink());
            assert_ne!(group("roads"), group("features"));
            assert_ne!(group("roads"), group("parcels"));
            assert_eq!(group("roads") == group("Roads"), ignores_case);
        }
    }
}
