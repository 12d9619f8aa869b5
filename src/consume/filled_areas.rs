//! Compares the selected areas with the areas whose features the sink already has. The result shows
//! whether the sink lacks features that were published before.

use std::{collections::BTreeSet, sync::Arc};

use geoclaim_common::{Fault, stream::GroupProgress};
use geoclaim_consumer::{areas::AreaSet, sink::Sink};

use super::input::Rewind;
use crate::{Notice, notice::NoticeList};

/// Areas of a run, compared with those that the sink was filled with.
pub(super) struct FilledAreas {
    /// Digests of the selected areas.
    selected: BTreeSet<u64>,
    stored: Option<BTreeSet<u64>>,
    /// Whether the sink has neither areas nor features.
    pub(super) is_new_sink: bool,
}

impl FilledAreas {
    pub(super) async fn read(
        sink: &Arc<dyn Sink>,
        areas: &AreaSet,
        is_clipping: bool,
    ) -> Result<Self, Fault> {
        let stored = sink.areas().await?.map(BTreeSet::from_iter);
        Ok(Self {
            is_new_sink: stored.is_none() && sink.features(0).await?.is_empty(),
            selected: digests(areas, is_clipping),
            stored,
        })
    }

    /// Compares the areas with those of the last run. If features are missing in the sink, reads a
    /// local topic again. With Kafka, returns a notice instead.
    pub(super) async fn begin(
        &self,
        sink: &Arc<dyn Sink>,
        rewind: Option<&Rewind>,
        progress: &mut GroupProgress,
        notices: &NoticeList,
    ) -> Result<Option<Notice>, Fault> {
        let lacking = self.lacking(sink, *progress).await?;
        let (Some(notice), Some(rewind)) = (&lacking, rewind) else {
            return Ok(lacking);
        };
        notices.give(Notice::ReadingAgain {
            is_new_sink: *notice == Notice::NewSink,
            events: progress.read,
        });
        rewind()?;
        // Deletes the notes about discarded events, because all of them are read again.
        sink.store_discarded(Vec::new(), 0).await?;
        self.store(sink).await?;
        progress.read = 0;
        Ok(None)
    }

    /// Returns whether a sink of the caller stores its areas. If it has none yet, marks it as
    /// incomplete to find that out.
    pub(super) async fn are_kept_by(&self, sink: &Arc<dyn Sink>) -> Result<bool, Fault> {
        self.begin_replay(sink).await?;
        Ok(sink.areas().await?.is_some())
    }

    /// Marks a new sink as incomplete until a replay has filled it.
    pub(super) async fn begin_replay(&self, sink: &Arc<dyn Sink>) -> Result<(), Fault> {
        match self.stored {
            None => sink.store_areas(Vec::new()).await,
            Some(_) => Ok(()),
        }
    }

    /// Handles new areas in a running consumer. The sink lacks earlier features of these areas, and
    /// the next start says so.
    pub(super) async fn reload(
        sink: &Arc<dyn Sink>,
        areas: &AreaSet,
        is_clipping: bool,
    ) -> Result<bool, Fault> {
        let Some(stored) = sink.areas().await?.map(BTreeSet::from_iter) else {
            return Ok(false);
        };
        let selected = digests(areas, is_clipping);
        sink.store_areas(unchanged(&stored, &selected)).await?;
        Ok(!selected.is_subset(&stored))
    }

    /// Returns what the sink lacks if the group continues where it stopped. In the first run,
    /// stores the areas instead.
    async fn lacking(
        &self,
        sink: &Arc<dyn Sink>,
        progress: GroupProgress,
    ) -> Result<Option<Notice>, Fault> {
        if self.stored.as_ref() == Some(&self.selected) {
            return Ok(None);
        }
        match &self.stored {
            Some(stored) if progress.read > 0 => {
                sink.store_areas(unchanged(stored, &self.selected)).await?;
                Ok(Some(Notice::NewAreas))
            }
            None if self.is_new_sink && progress.read > 0 => {
                // Without areas, later runs say that the sink lacks features.
                sink.store_areas(Vec::new()).await?;
                Ok(Some(Notice::NewSink))
            }
            _ => self.store(sink).await.map(|()| None),
        }
    }

    /// Stores that the sink has all features of the selected areas, or will have them at the end of
    /// the topic.
    pub(super) async fn store(&self, sink: &Arc<dyn Sink>) -> Result<(), Fault> {
        let digests = self.selected.iter().copied().collect();
        sink.store_areas(digests).await
    }

    /// Returns the digests to store after the topic was read again from its start. `is_complete` is
    /// whether all areas were selected.
    pub(super) fn after_replay(self, is_complete: bool) -> Vec<u64> {
        let digests = match self.stored {
            Some(stored) if !is_complete => &stored | &self.selected,
            _ => self.selected,
        };
        digests.into_iter().collect()
    }
}

/// Returns the digests of the selected areas. With clipping, the digests are inverted, so that a
/// sink with whole features does not count as filled with clipped ones.
fn digests(areas: &AreaSet, is_clipping: bool) -> BTreeSet<u64> {
    let digest = |area: u64| if is_clipping { !area } else { area };
    areas.selected_digests().map(digest).collect()
}

/// Stored in place of the digests of removed areas. No area has this digest.
const REMOVED: u64 = 0;

/// Returns the digests to store after the areas have changed. Only areas that stay the same remain
/// complete. If others were removed, the sink still has their features, so the digests must differ
/// from the selected ones.
fn unchanged(stored: &BTreeSet<u64>, selected: &BTreeSet<u64>) -> Vec<u64> {
    let mut kept = stored & selected;
    if !stored.is_subset(selected) {
        kept.insert(REMOVED);
    }
    kept.into_iter().collect()
}
