//! Lists and removes the owners of a layer.

use std::sync::Arc;

use geoclaim_common::{Fault, Setting};
use geoclaim_consumer::sink::{Bookkeeping, OwnerKey, Sink};

use crate::{
    SinkOwner,
    copy::{KnownOwner, LayerAddress},
    sink::{SinkContext, SinkOptions, SinkUrl},
};

/// The [owners](SinkOwner) of a layer in a GeoPackage or PostGIS. It needs no topic.
///
/// ```no_run
/// # async fn clean() -> Result<(), geoclaim_shard::Fault> {
/// let owners = geoclaim_shard::LayerOwners::of("alps.gpkg").layer("roads");
/// for owner in owners.list().await? {
///     if owner.topic.as_deref() == Some("towns") {
///         owners.remove(&owner.id).await?;
///     }
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct LayerOwners {
    url: SinkUrl,
    options: SinkOptions,
}

impl LayerOwners {
    /// Selects the default layer of a sink.
    pub fn of(sink: impl Into<SinkUrl>) -> Self {
        Self {
            url: sink.into(),
            options: SinkOptions::default(),
        }
    }

    /// Selects a layer of a GeoPackage, or `[SCHEMA.]TABLE` of PostGIS. Default: `features`.
    pub fn layer(mut self, layer: impl Into<String>) -> Self {
        self.options.layer = Some(layer.into());
        self
    }

    /// Returns all owners, also those without rows. Writes nothing.
    ///
    /// # Errors
    /// Returns an error if the sink keeps no features, lacks the layer, or cannot be read.
    pub async fn list(&self) -> Result<Vec<SinkOwner>, Fault> {
        let sink = self.read().await?;
        let owners = self.describe(&*sink, |_| true).await;
        sink.close().await.and(owners)
    }

    /// Removes the rows and the bookkeeping of an owner in one transaction, and returns what it had.
    /// `owner` is its id, or its consumer name if no other owner has that.
    ///
    /// The next run of each remaining copy adds the features that it was refused. A consumer that
    /// still runs as the removed owner fills its copy again.
    ///
    /// # Errors
    /// Returns the errors of [`Self::list`], and one if the text names no owner or several.
    pub async fn remove(&self, owner: &str) -> Result<SinkOwner, Fault> {
        let sink = self.read().await?;
        let lookup = self.find(&*sink, owner).await;
        let (key, description) = sink.close().await.and(lookup)?;

        let context = SinkContext::quiet(&key.consumer);
        let sink = self.url.open(&self.options, context).await?;
        let removal = bookkeeping(&*sink)?.remove_owner(key).await;
        let rows = sink.close().await.and(removal)?;
        Ok(SinkOwner {
            rows,
            ..description
        })
    }

    /// Opens the layer, if it exists.
    async fn read(&self) -> Result<Arc<dyn Sink>, Fault> {
        self.url.check()?;
        let options = SinkOptions {
            is_read_only: true,
            ..self.options.clone()
        };
        if self.url.keeps_state() {
            self.url.open(&options, SinkContext::quiet("")).await
        } else {
            Err(no_owners())
        }
    }

    async fn describe(
        &self,
        sink: &dyn Sink,
        is_wanted: impl Fn(&OwnerKey) -> bool,
    ) -> Result<Vec<SinkOwner>, Fault> {
        let sink = bookkeeping(sink)?;
        let mut owners = KnownOwner::all(sink).await?;
        owners.retain(|owner| is_wanted(owner.key()));
        let address = LayerAddress {
            url: Some(&self.url),
            layer: self.options.layer.as_deref(),
        };
        address.describe(sink, owners).await
    }

    /// Returns the owner with an id, or else the only one with this name.
    async fn find(&self, sink: &dyn Sink, owner: &str) -> Result<(OwnerKey, SinkOwner), Fault> {
        let all = bookkeeping(sink)?.owners().await?;
        let keys: Vec<_> = all.iter().map(|owner| &owner.key).collect();
        let mut matches = keys.clone();
        matches.retain(|key| key.to_string() == owner);
        if matches.is_empty() {
            matches.extend(keys.iter().filter(|key| key.consumer == owner));
        }
        if let [key] = matches[..]
            && let Some(description) = self.describe(sink, |other| other == key).await?.pop()
        {
            return Ok((key.clone(), description));
        }

        let ids: Vec<_> = keys.iter().map(ToString::to_string).collect();
        let ids = ids.join(", ");
        let why = match (all.len(), matches.len()) {
            (0, _) => message!("the layer has no owners; hint: check the sink and the layer"),
            (_, 0) => message!("the layer has no such owner; hint: give one of {ids}"),
            _ => message!("several owners have this name; hint: give one of {ids}"),
        };
        Err(Fault::configuration(message!(
            "cannot remove the owner {owner:?}: {why}"
        )))
    }
}

fn bookkeeping(sink: &dyn Sink) -> Result<&dyn Bookkeeping, Fault> {
    sink.replica()
        .and_then(|replica| replica.bookkeeping())
        .ok_or_else(no_owners)
}

fn no_owners() -> Fault {
    let detail = message!(
        "cannot find the owners of this sink: it does not keep features; hint: use gpkg:FILE or postgres://…"
    );
    Fault::configuration(detail).about(Setting::Sink)
}
