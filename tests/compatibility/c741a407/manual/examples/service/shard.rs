//! A shard: one consume job with its own group, table and areas.

use std::time::Duration;

use geoclaim::{
    AreaSet, Connection, ConsumeStatus, OpenConsume, SelectionHandle,
    object_store::{ObjectStoreExt as _, path::Path},
    store::Store,
};
use tokio::sync::Mutex;

use crate::{Result, variable};

/// Longest time for which a request waits for a shard to catch up.
const PATIENCE: Duration = Duration::from_secs(30);

pub(crate) struct Shard {
    pub(crate) name: String,
    pub(crate) status: ConsumeStatus,
    /// The lock keeps the handle and the saved areas equal if two requests move the border.
    selection: Mutex<SelectionHandle>,
    bucket: Store,
    /// Key of the saved areas, with which the shard continues after a restart.
    key: Path,
}

impl Shard {
    /// Opens a shard with these areas, or else with those that it had last.
    pub(crate) async fn open(
        zones: &Connection,
        bucket: &Store,
        name: &str,
        areas: Option<&str>,
    ) -> Result<(Self, OpenConsume)> {
        let key = Path::from_iter(["shards", zones.topic_name(), name]);
        let areas = match areas {
            Some(areas) => areas.to_owned(),
            None => {
                let unknown =
                    |error| format!("cannot read the areas of {name}: {error}; give {name}=AREAS");
                let saved = bucket.get(&key).await.map_err(unknown)?;
                String::from_utf8(saved.bytes().await?.into())?
            }
        };
        let selection = SelectionHandle::new(areas.parse()?);
        let label = name.to_owned();
        let job = zones
            .clone()
            .on_notice(move |notice| eprintln!("{label}: {notice}"))
            .consume(variable("POSTGIS")?)
            .layer(name)
            .group(format!("{}-{name}", zones.topic_name()))
            .selection(&selection)
            .open()
            .await?;
        bucket.put(&key, areas.into()).await?;
        let shard = Self {
            name: name.to_owned(),
            status: job.status(),
            selection: Mutex::new(selection),
            bucket: bucket.clone(),
            key,
        };
        Ok((shard, job))
    }

    /// Saves the text of new areas, and then passes them to the running job.
    pub(crate) async fn move_to(&self, areas: AreaSet, text: String) -> Result<()> {
        let selection = self.selection.lock().await;
        self.bucket.put(&self.key, text.into()).await?;
        selection.set_areas(areas);
        Ok(())
    }

    /// Waits until the table has all that was published so far, within the latest areas.
    pub(crate) async fn caught_up(&self) -> Result<()> {
        let waited = tokio::time::timeout(PATIENCE, self.status.caught_up()).await;
        let late = |_| format!("{} has not caught up yet; ask again", self.name);
        Ok(waited.map_err(late)??)
    }

    /// Returns why the shard does not process events, if it does not.
    ///
    /// An incomplete shard stays ready, and is left to the alert. Otherwise, one rejected zone
    /// would take the whole region out of service, and stop each rolling deploy.
    pub(crate) fn why_unready(&self) -> Option<String> {
        if let Some((time, cause)) = self.status.stalled_for().zip(self.status.stall_cause()) {
            Some(format!("stalled for {} s: {cause}", time.as_secs()))
        } else if !self.status.has_joined() {
            Some("starting".to_owned())
        } else {
            None
        }
    }

    /// Returns why the shard is not ready, or why its table is incomplete.
    pub(crate) fn trouble(&self) -> Option<String> {
        self.why_unready().or_else(|| {
            let gap = self.status.now().gap?;
            Some(format!("the copy is incomplete: {gap}"))
        })
    }
}
