//! The event ids that a handler gets after a tool has set the offsets of its group.

use super::table::{HandlerTable, send};
use crate::support::{release::WEST, site::Site};

fn reset_to_end(site: &Site) {
    let kafka = site.data.place().kafka().unwrap();
    let topic = site.data.topic_name();
    geoclaim_common::kafka::commit_offsets(kafka, topic, topic, &site.ends()).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_keeps_the_event_ids_of_features_that_no_move_concerns() {
    let Some(site) = Site::kafka("handler-reset-ids") else {
        return;
    };
    let table = HandlerTable::default();
    send(&site, "a1:1 b1:1 c1:1 d1:25").await;
    assert_eq!(table.follow(&site, WEST).await, "a1 b1 c1");

    send(&site, "a2:1 a3:1 b2:-").await;
    reset_to_end(&site);
    assert_eq!(table.follow(&site, WEST).await, "a3 -b2");

    // The end is now also the earliest offset.
    site.snapshot_and_trim().await;
    reset_to_end(&site);
    assert_eq!(table.follow(&site, WEST).await, "a3 -b2 c1");

    assert_eq!(table.follow(&site, (0, 30)).await, "d1@move-1");
    site.delete_group(site.data.topic_name());
    assert_eq!(table.follow(&site, (0, 30)).await, "a3 -b2 c1 d1@move-2");
    assert_eq!(table.follow(&site, (0, 30)).await, "");
}
