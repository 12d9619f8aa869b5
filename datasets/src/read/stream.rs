//! The features of a read job, one after the other.

use std::{
    fmt,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use futures_util::{Stream, TryStreamExt as _};
use geoclaim_common::Fault;
use tokio::sync::mpsc;

use super::{ReadJob, ReadReport};
use crate::{JobFuture, RegionFeature};

/// The features of a region, in no particular order. Also a `Stream`. Dropping it ends the job.
///
/// If features are missing, the others come first, and then the error of [`ReadReport::check`].
#[must_use = "a stream does nothing until it is read"]
pub struct FeatureStream {
    job: Option<JobFuture<ReadReport>>,
    batches: mpsc::Receiver<Vec<RegionFeature>>,
    batch: std::vec::IntoIter<RegionFeature>,
    report: Option<ReadReport>,
    last_fault: Option<Fault>,
}

impl ReadJob {
    /// Returns the features as a stream. The job waits while they are not taken.
    pub fn stream(self) -> FeatureStream {
        let (sender, batches) = mpsc::channel(1);
        let take = Arc::new(move |batch| {
            sender.blocking_send(batch).map_err(|_| {
                Fault::unavailable(message!("cannot read the state: the job was stopped"))
            })
        });
        FeatureStream {
            job: Some(Box::pin(self.run(take))),
            batches,
            batch: Default::default(),
            report: None,
            last_fault: None,
        }
    }
}

impl FeatureStream {
    /// Returns the next feature; `None` after the last one.
    ///
    /// # Errors
    /// Returns an error if the topic or the store cannot be read, or features are missing.
    pub async fn next_feature(&mut self) -> Result<Option<RegionFeature>, Fault> {
        self.try_next().await
    }

    /// Returns the report, once the job has read all features.
    pub fn report(&self) -> Option<&ReadReport> {
        self.report.as_ref()
    }
}

impl Stream for FeatureStream {
    type Item = Result<RegionFeature, Fault>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if let Some(feature) = self.batch.next() {
                return Poll::Ready(Some(Ok(feature)));
            }

            if let Some(job) = &mut self.job
                && let Poll::Ready(ended) = job.as_mut().poll(context)
            {
                self.last_fault = ended.clone().and_then(|report| report.check()).err();
                self.job = None;
                self.report = ended.ok();
            }

            self.batch = match self.batches.poll_recv(context) {
                Poll::Ready(Some(batch)) => batch.into_iter(),
                // Only the end of the job closes the channel, or proves that it stays empty.
                _ if self.job.is_some() => return Poll::Pending,
                Poll::Pending if !self.batches.is_empty() => return Poll::Pending,
                _ => return Poll::Ready(self.last_fault.take().map(Err)),
            };
        }
    }
}

impl fmt::Debug for FeatureStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FeatureStream")
            .field("report", &self.report)
            .finish_non_exhaustive()
    }
}
