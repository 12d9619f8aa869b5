//! Retention boundary and timing that a sweep announces to publishers through the store.
//!
//! A sweep writes these values before it looks for unreferenced bodies. It waits for the grace
//! period before it deletes a body. Publishers read the values again within that period, so both
//! use the same values. Without an announcement, publishers use their own settings.
//!
//! An erase replaces the announcement for a while. Its own one contains the replaced one, so that the
//! next erase can restore that after a kill.

use std::time::Duration;

use object_store::{ObjectStoreExt as _, path::Path};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{ProtocolTiming, timing::seconds};
use crate::{
    Fault, FaultKind, ToMessage,
    store::{Store, found, layout::BOUNDARY, read},
};

/// Maximum size of the announcement, in bytes.
const MAX_BYTES: u64 = 4_096;

/// Settings of the last sweep.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublishedRetention {
    /// Retention boundary. The sweep may delete older bodies.
    #[serde(rename = "boundary_seconds", with = "seconds")]
    pub boundary: Duration,
    /// Timing of the protocol between publishers and the sweep.
    pub timing: ProtocolTiming,
}

/// The member that only the announcement of an erase has.
#[derive(Deserialize)]
struct ReplacedRetention {
    /// Null if there was no announcement. The attribute makes a missing member an error.
    #[serde(deserialize_with = "Option::deserialize")]
    before_erase: Option<PublishedRetention>,
}

impl PublishedRetention {
    /// Writes the announcement to the store.
    ///
    /// # Errors
    /// Returns the errors of the store.
    pub async fn announce(&self, store: &Store) -> Result<(), Fault> {
        let text =
            serde_json::to_vec(self).map_err(|error| Fault::configuration(error.to_string()))?;
        store.put(&Path::from(BOUNDARY), text.into()).await?;
        Ok(())
    }

    /// Writes the announcement of an erase, which replaces that of the [last sweep](Self::before_erase).
    ///
    /// # Errors
    /// Returns the errors of the store.
    pub async fn announce_instead_of(
        &self,
        last: Option<Self>,
        store: &Store,
    ) -> Result<(), Fault> {
        let mut members = json!(self);
        members["before_erase"] = json!(last);
        let text = members.to_string();
        store.put(&Path::from(BOUNDARY), text.into()).await?;
        Ok(())
    }

    /// Returns the announcement of the last sweep, also if an erase has replaced it.
    ///
    /// # Errors
    /// Returns the errors of [`Self::read`].
    pub async fn before_erase(store: &Store) -> Result<Option<Self>, Fault> {
        let text = read(store, &Path::from(BOUNDARY), MAX_BYTES).await?;
        match serde_json::from_slice(&text.unwrap_or_default()) {
            Ok(ReplacedRetention { before_erase }) => Ok(before_erase),
            Err(_) => Self::read(store).await,
        }
    }

    /// Writes the announcement of the last sweep again. Without one, deletes that of the erase.
    ///
    /// # Errors
    /// Returns the errors of the store.
    pub async fn restore(last: Option<Self>, store: &Store) -> Result<(), Fault> {
        match last {
            Some(last) => last.announce(store).await,
            None => found(store.delete(&Path::from(BOUNDARY)).await).map(drop),
        }
    }

    /// Returns the announcement of the last sweep, or `None` if there is none.
    ///
    /// # Errors
    /// Returns the errors of the store. Returns [`FaultKind::Configuration`] if the announcement is
    /// invalid or its times are too short.
    pub async fn read(store: &Store) -> Result<Option<Self>, Fault> {
        let Some(text) = read(store, &Path::from(BOUNDARY), MAX_BYTES).await? else {
            return Ok(None);
        };
        let announced: Self =
            serde_json::from_slice(&text).map_err(|error| invalid(error.to_string()))?;
        announced
            .timing
            .validate()
            .map_err(|fault| invalid(&fault.message))?;

        // A publisher rewrites a body at half the boundary and may then wait for the settle time.
        let boundary_seconds = announced.boundary.as_secs();
        let settle_seconds = announced.timing.settle_time.as_secs();
        if boundary_seconds < settle_seconds.saturating_mul(2).saturating_add(4) {
            return Err(invalid(format!(
                "its boundary of {boundary_seconds} s is too short to rewrite a body in time"
            )));
        }
        Ok(Some(announced))
    }
}

/// Returns the error for an announcement that cannot be used.
fn invalid(problem: impl ToMessage) -> Fault {
    let advice = "run a sweep with valid times to rewrite it, or delete it if you run no sweeps";
    let detail = message!("cannot use {BOUNDARY} in the store: {problem}; hint: {advice}");
    Fault::new(FaultKind::Configuration, detail)
}
