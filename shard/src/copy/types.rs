//! Gives a copy the types of its source, which a publisher stores in the [writer's file](crate::writers).
//!
//! The publisher stores them before the records that need them. So a job reads the file again before a batch whose
//! properties it does not expect. A regular poll finds all other changes, and corrects what had to be guessed.

use std::{collections::BTreeSet, convert::Infallible, time::Duration};

use geoclaim_common::{Fault, FaultKind, clock::Stopwatch, schema::DatabaseColumn, telemetry};
use geoclaim_consumer::{
    BatchHook,
    sink::{Change, attributes::unexpected_properties},
};
use parking_lot::Mutex;

use super::{CopyContext, RegionalCopy};
use crate::{state::CurrentState, writers::WriterFile};

/// Pause between two polls of the file after a change, whose rows are still arriving. It doubles.
const FIRST_PAUSE: Duration = Duration::from_secs(5);

/// Pause between two polls while nothing changes.
const IDLE_PAUSE: Duration = Duration::from_secs(60);

/// Maximum wait of a running job for the file.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Ratio of a pause to the attempt before it, which can read or lock the whole table.
const PAUSE_RATIO: u32 = 20;

/// Maximum of the pause, which doubles while a column differs from the source.
const LONGEST_PAUSE: Duration = Duration::from_secs(3_600);

/// Number of unexpected properties from which further ones cause no request.
const MAX_UNEXPECTED: usize = 10_000;

/// The types of one copy.
#[derive(Debug)]
pub(crate) struct CopyTypes {
    file: WriterFile,
    copy: RegionalCopy,
    known: Mutex<KnownTypes>,
    /// The end of the last attempt and the pause after it, while a column differs. Is locked during a poll.
    retry: tokio::sync::Mutex<Option<(Stopwatch, Duration)>>,
}

#[derive(Debug)]
struct KnownTypes {
    columns: Vec<DatabaseColumn>,
    age: Stopwatch,
    /// Properties that the file has not explained; `None` before the first batch with these columns.
    unexpected: Option<BTreeSet<String>>,
}

impl CopyTypes {
    /// Finds the file. For a regional topic, it is that of the router's source.
    #[cfg_attr(not(feature = "kafka"), allow(unused_variables))]
    pub(crate) async fn open(
        context: &CopyContext,
        copy: &RegionalCopy,
        state: &CurrentState,
    ) -> Result<Self, Fault> {
        let topic = context.connection.topic_name().to_owned();
        #[cfg(feature = "kafka")]
        let topic = match state.list.route {
            Some(_) => crate::state::route::RouteRecord::read(&context.store, &topic)
                .await?
                .map_or(topic, |route| route.source),
            None => topic,
        };
        Ok(Self {
            file: WriterFile::new(&context.store, &topic),
            copy: copy.clone(),
            known: Mutex::new(KnownTypes::new(Vec::new())),
            retry: Default::default(),
        })
    }

    /// Returns the columns of the source. A layer with several topics takes none, because they could disagree.
    pub(crate) async fn read(&self, timeout: Duration) -> Result<Vec<DatabaseColumn>, Fault> {
        let types = match tokio::time::timeout(timeout, self.file.read()).await {
            Ok(Ok(entry)) => entry.types,
            Ok(Err(fault)) if fault.kind == FaultKind::Unavailable => return Err(fault),
            // Without the right to list, a bucket also refuses the request for a missing file.
            Ok(Err(_)) => Vec::new(),
            Err(_) => {
                return Err(Fault::unavailable(
                    "cannot read the types of the columns: the store does not answer",
                ));
            }
        };
        if !types.is_empty() {
            let copies = self.copy.replica()?.copies().await?;
            if copies
                .iter()
                .any(|(_, dataset)| *dataset != self.copy.dataset)
            {
                return Ok(Vec::new());
            }
        }
        Ok(types)
    }

    /// Reads the types, and changes the columns, whatever earlier attempts have found.
    pub(crate) async fn follow_now(&self) -> Result<(), Fault> {
        *self.retry.lock().await = None;
        self.follow(Duration::MAX).await
    }

    pub(crate) async fn watch(&self) -> Infallible {
        loop {
            self.poll().await;
            let since_poll = Stopwatch::start();
            loop {
                tokio::time::sleep(FIRST_PAUSE).await;
                if since_poll.elapsed() >= IDLE_PAUSE.min(self.known.lock().age.elapsed() / 2) {
                    break;
                }
            }
        }
    }

    /// Follows the types if it can. Otherwise the sink guesses, until a later poll succeeds.
    async fn poll(&self) {
        if let Err(fault) = self.follow(READ_TIMEOUT).await {
            telemetry::minor_failure("give the columns the types of the source", &fault);
        }
    }

    async fn follow(&self, timeout: Duration) -> Result<(), Fault> {
        let mut retry = self.retry.lock().await;
        let columns = self.read(timeout).await?;
        let has_changed = columns != self.known.lock().columns;
        if has_changed {
            *retry = None;
        }

        if let Some(layer) = self.copy.replica()?.layer_check()
            && !columns.is_empty()
            && retry.is_none_or(|(since, pause)| since.elapsed() >= pause)
        {
            let started = Stopwatch::start();
            let is_right = layer.follow_types(&columns).await?;
            let pause = retry.map_or(FIRST_PAUSE / 2, |(_, pause)| LONGEST_PAUSE.min(pause * 2));
            *retry = (!is_right).then(|| {
                (
                    Stopwatch::start(),
                    pause.max(started.elapsed() * PAUSE_RATIO),
                )
            });
        }

        // Only now, so that no other batch expects its properties before their columns exist.
        if has_changed {
            *self.known.lock() = KnownTypes::new(columns);
        }
        Ok(())
    }
}

impl KnownTypes {
    fn new(columns: Vec<DatabaseColumn>) -> Self {
        Self {
            columns,
            age: Stopwatch::start(),
            unexpected: None,
        }
    }

    /// Returns whether the file can have changed before a batch was published.
    fn has_surprise(&self, batch: &[Change]) -> bool {
        self.unexpected.as_ref().is_none_or(|earlier| {
            earlier.len() < MAX_UNEXPECTED
                && !unexpected_properties(&self.columns, batch).is_subset(earlier)
        })
    }
}

#[async_trait::async_trait]
impl BatchHook for CopyTypes {
    async fn prepare(&self, batch: &[Change]) {
        let has_surprise = self.known.lock().has_surprise(batch);
        if has_surprise {
            self.poll().await;
            let mut known = self.known.lock();
            let unexpected = unexpected_properties(&known.columns, batch);
            known.unexpected.get_or_insert_default().extend(unexpected);
        }
    }
}
