//! A handler whose job has a cache gets whole features from patches.

use geoclaim::BodyCache;
use geoclaim_tests::{binary, random::Random};
use serde_json::json;

use super::table::HandlerTable;
use crate::support::{release::WEST, site::Site};

#[tokio::test(flavor = "multi_thread")]
async fn a_handler_gets_each_edit_of_a_backlog_whole_and_downloads_only_patches() {
    let (site, table) = (Site::local(), HandlerTable::default());
    let mut random = Random::new(1);
    let mut line = Vec::from_iter((0..10_000).map(|_| [1.0 + random.unit(), random.unit()]));
    let mut publish = |edit: usize| {
        line[1_000 * edit][1] = 0.5;
        let geometry = json!({"type": "LineString", "coordinates": line});
        let feature = json!({"type": "Feature", "id": "a", "properties": {"edit": edit}, "geometry": geometry});
        let text = feature.to_string();
        let run = binary::run(&["publish", "-", "--patches"], &site.env, text.as_bytes());
        assert_eq!(run.code(), 0, "{}", run.stderr);
        Vec::from_iter(line.iter().flatten().flat_map(|it| it.to_le_bytes()))
    };
    let job = || {
        let cache = BodyCache::open(&site.path("cache"), 1 << 30).unwrap();
        table.job(&site, WEST).cache(cache).until_end()
    };
    let mut published = vec![publish(0)];
    job().await.unwrap().check().unwrap();
    published.extend((1..=3).map(publish));
    let consumed = job().await.unwrap();
    assert_eq!(
        (
            consumed.report.patches.applied,
            consumed.report.patches.failed
        ),
        (3, 0)
    );
    assert!(consumed.report.bytes_fetched < 3_000, "{consumed:?}");
    let events = table.events.lock();
    assert_eq!(events.len(), published.len());
    for (event, coordinates) in events.iter().zip(&published) {
        assert!(event.feature.wkb.as_ref().unwrap().ends_with(coordinates));
    }
}
