//! Sinks of the caller that implement more than `apply`.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use geoclaim::{
    Fault, async_trait,
    sink::{Bookmark, BookmarkMove, Change, Effect, Features, Sink},
};
use parking_lot::Mutex;

use super::table::send;
use crate::support::{
    release::{WEST, area},
    site::Site,
};

/// The last event of each feature, and the position of the sink.
#[derive(Clone, Debug, Default)]
struct MarkedTable {
    events: BTreeMap<String, String>,
    bookmarks: BTreeMap<i32, Bookmark>,
}

#[derive(Clone, Debug, Default)]
struct MarkingSink(Arc<Mutex<MarkedTable>>);

#[async_trait]
impl Sink for MarkingSink {
    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        let events = &mut self.0.lock().events;
        for change in batch.iter() {
            match change.state() {
                Some(_) => events.insert(change.feature_id.clone(), change.event_id[..2].into()),
                None => events.remove(&change.feature_id),
            };
        }
        Ok(vec![Effect::Applied; batch.len()])
    }

    async fn bookmarks(&self, _topic: &str) -> Result<Option<Vec<Bookmark>>, Fault> {
        Ok(Some(self.0.lock().bookmarks.values().copied().collect()))
    }

    async fn move_bookmarks(&self, _topic: &str, moves: Vec<BookmarkMove>) -> Result<bool, Fault> {
        let moved = moves.iter().map(|it| (it.to.partition, it.to));
        self.0.lock().bookmarks.extend(moved);
        Ok(true)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ordered_sink_with_bookmarks_follows_a_restore_a_border_and_a_trim() {
    for site in Site::local_and_kafka("handler-bookmarks") {
        let sink = MarkingSink::default();
        let follow = async |strip| {
            let job = site.data.consume_into(sink.clone()).group("marking");
            let job = job.ordered(true).areas(area(strip).parse().unwrap());
            job.until_end().await.unwrap().check().unwrap();
            Vec::from_iter(sink.0.lock().events.values().cloned()).join(" ")
        };
        send(&site, "a1:1 b9:1:9 c1:25").await;
        assert_eq!(follow(WEST).await, "a1 b9");
        let backup = sink.0.lock().clone();
        send(&site, "a2:25 b4:1:4 d1:1").await;
        assert_eq!(follow(WEST).await, "b9 d1");
        *sink.0.lock() = backup;
        assert_eq!(follow(WEST).await, "b9 d1");
        assert_eq!(follow((20, 30)).await, "a2 c1");
        send(&site, "a3:1 e1:25 z1:50").await;
        site.snapshot_and_trim().await;
        assert_eq!(follow((20, 30)).await, "c1 e1");
        assert_eq!(follow(WEST).await, "a3 b9 d1");
    }
}

/// Has a table without a cursor. Another member adds the feature `a` to it just after the first listing.
#[derive(Clone, Debug, Default)]
struct ListingSink(Arc<Mutex<Option<BTreeSet<String>>>>);

#[async_trait]
impl Sink for ListingSink {
    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        for change in batch.iter() {
            self.0.lock().as_mut().unwrap().remove(&change.feature_id);
        }
        Ok(vec![Effect::Left; batch.len()])
    }

    async fn features(&self, cursor: u64) -> Result<Features, Fault> {
        let mut features = Features::since(1);
        let mut table = self.0.lock();
        if cursor == 0 {
            table.iter().flatten().for_each(|id| features.add(id));
        }
        table.get_or_insert_with(|| ["a".to_owned()].into());
        Ok(features)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sink_is_asked_for_all_its_features_again_when_it_gets_partitions() {
    for site in Site::local_and_kafka("handler-listing") {
        send(&site, "a1:25").await;
        let sink = ListingSink::default();
        let job = site.data.consume_into(sink.clone()).group("listing");
        let job = job.ordered(false).areas(area(WEST).parse().unwrap());
        job.until_end().await.unwrap().check().unwrap();
        assert_eq!(*sink.0.lock(), Some(BTreeSet::new()));
    }
}
