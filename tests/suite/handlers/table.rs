//! A handler with a table in memory, and named events for it.

use std::sync::Arc;

use geoclaim::{ConsumeJob, EventMetadata, Fault, FeatureChange, NewFeature, RegionEvent};
use parking_lot::Mutex;

use crate::{
    state::export::row,
    support::{
        release::{Line, Rows, Strip, area},
        site::Site,
    },
};

#[derive(Clone, Default)]
pub struct HandlerTable {
    pub rows: Arc<Mutex<Rows>>,
    pub events: Arc<Mutex<Vec<RegionEvent>>>,
}

impl HandlerTable {
    pub fn apply(&self, event: RegionEvent) {
        match event.feature.change {
            FeatureChange::Upsert => self.rows.lock().extend([row(&event.feature)]),
            _ => drop(self.rows.lock().remove(&event.feature.id)),
        }
        self.events.lock().push(event);
    }

    pub fn job(&self, site: &Site, strip: Strip) -> ConsumeJob {
        self.checking(site, strip, |_| Ok(()))
    }

    /// Returns a job whose handler applies the events that pass a check.
    pub fn checking(
        &self,
        site: &Site,
        strip: Strip,
        check: impl Fn(&RegionEvent) -> Result<(), Fault> + Clone + Send + 'static,
    ) -> ConsumeJob {
        let table = self.clone();
        let job = site
            .data
            .consume_with(async move |event| check(&event).map(|()| table.apply(event)));
        job.group(site.data.topic_name())
            .areas(area(strip).parse().unwrap())
    }

    /// Consumes to the end of the topic, and returns the [new events](Self::take).
    pub async fn follow(&self, site: &Site, strip: Strip) -> String {
        self.job(site, strip)
            .until_end()
            .await
            .unwrap()
            .check()
            .unwrap();
        self.take()
    }

    /// Returns the ids of the events since the last call, sorted by feature. A removal begins with a minus.
    pub fn take(&self) -> String {
        let mut events = std::mem::take(&mut *self.events.lock());
        events.sort_by_key(|it| it.feature.id.clone());
        let text = |it: &RegionEvent| match it.feature.change {
            FeatureChange::Upsert => it.event_id.clone(),
            _ => format!("-{}", it.event_id),
        };
        Vec::from_iter(events.iter().map(text)).join(" ")
    }
}

/// Publishes events such as `a1:25`, `a2:25:7` and `a3:-`: the event id, the longitude, and a version. The first
/// letter is the id of the feature, and a minus deletes it.
pub async fn send(site: &Site, events: &str) {
    let (job, feed) = site.data.feed();
    let job = tokio::spawn(job.create_topic(2).into_future());
    for event in events.split(' ') {
        let words = Vec::from_iter(event.split(':'));
        let mut metadata = EventMetadata::new().id(words[0]);
        if let Some(version) = words.get(2) {
            metadata = metadata.version(version.parse().unwrap());
        }
        let id = &event[..1];
        let sent = match words[1].parse() {
            Ok(west) => {
                let edit = words[0][1..].parse().unwrap();
                let feature: geojson::Feature = Line {
                    edit,
                    ..Line::at(west)
                }
                .text(id)
                .parse()
                .unwrap();
                feed.send_with(NewFeature::try_from(feature).unwrap(), metadata)
                    .await
            }
            Err(_) => feed.delete_with(id, metadata).await,
        };
        drop(sent.unwrap());
    }
    drop(feed);
    job.await.unwrap().unwrap();
}
