//! Tests that continue the groups of `changes`. Their notes have a digest of the areas.

use geoclaim::{AreaSet, Connection, Fault, FeatureChange, read_areas};

use super::{
    fixture::{AREAS_FILE, FORMAT_2_RELEASE, Folder, RELEASE, path},
    rows::{self, Rows},
};

/// Applies the changes of a group to `held`. Returns their number.
async fn follow(
    data: &Connection,
    group: &str,
    (areas, clips): (AreaSet, bool),
    held: &mut Rows,
) -> Result<usize, Fault> {
    let (job, mut batches) = data.changes(group, areas);
    let job = if clips { job.clip() } else { job };
    let job = tokio::spawn(job.until_end().into_future());
    let mut count = 0;
    while let Some(batch) = batches.next_batch().await {
        for feature in batch.features() {
            count += 1;
            held.remove(&feature.id);
            if feature.change == FeatureChange::Upsert {
                let geometry = rows::of_wkb(feature.wkb.as_ref().unwrap());
                let properties = feature.properties.as_ref().unwrap().parse().unwrap();
                held.insert(feature.id.clone(), (geometry, properties));
            }
        }
        batch.commit();
    }
    assert!(job.await.unwrap()?.is_complete());
    Ok(count)
}

fn areas() -> AreaSet {
    AreaSet::new(read_areas(path(AREAS_FILE)).unwrap())
}

/// Continues a group that has had the second state, after the third one was published.
pub async fn assert_continues(data: &Connection, group: &str, clips: bool) {
    let mut held = rows::of_input("second");
    // Only the note of the release can make the job refuse these.
    let others = [
        ((AreaSet::world(), clips), "other areas"),
        ((areas(), !clips), "other clipping"),
    ];
    for (selection, cause) in others {
        let refusal = follow(data, group, selection, &mut held).await.unwrap_err();
        assert!(refusal.to_string().contains(cause), "{refusal}");
    }
    let count = follow(data, group, (areas(), clips), &mut held).await;
    assert_eq!(count, Ok(4), "spring, well, lake and road");
    assert_eq!(held, rows::of_input("third"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_local_group_keeps_its_areas_and_gets_only_new_changes() {
    let folder = Folder::of(RELEASE);
    folder.publish("third", "--local local --delete-missing");
    let data = Connection::local(folder.join("local"));
    assert_continues(&data, "changes", false).await;
    assert_continues(&data, "clipped-changes", true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_local_group_of_the_release_with_format_2_continues() {
    let folder = Folder::of(FORMAT_2_RELEASE);
    folder.publish("third", "--local stream --delete-missing");
    assert_continues(&Connection::local(folder.join("stream")), "changes", false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_local_group_gets_the_changes_that_the_release_has_trimmed() {
    let folder = Folder::of(RELEASE);
    let data = Connection::local(folder.join("trimmed"));
    let mut held = rows::of_input("first");
    let followed = follow(&data, "changes", (areas(), false), &mut held).await;
    followed.unwrap();
    assert_eq!(held, rows::of_input("second"));
}
