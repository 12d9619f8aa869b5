//! Names the topic in the log and the metrics of a job that shares its process with those of other tables.

use std::sync::Arc;

use ::metrics::Label;
use tracing::{Instrument as _, Level, Span};

tokio::task_local! {
    static CURRENT: TopicScope;
}

/// The topic for which some work is done; `None` for a job that has a single topic.
///
/// A new task or thread has no scope, so its creator passes on the [current](Self::current) one. The functions
/// of [`task`](crate::task) do that.
#[derive(Clone, Debug, Default)]
pub struct TopicScope(Option<(Arc<str>, Span)>);

impl TopicScope {
    /// Makes the scope of a topic.
    pub fn new(topic: &str) -> Self {
        // Each filter of levels must keep the span. Without a subscriber, `log` would show it as an error.
        let span = if tracing::enabled!(Level::ERROR) {
            tracing::error_span!("table", topic)
        } else {
            Span::none()
        };
        Self(Some((topic.into(), span)))
    }

    /// Returns the scope of the running work.
    pub fn current() -> Self {
        CURRENT.try_with(Self::clone).unwrap_or_default()
    }

    /// Returns a future that does its work in this scope.
    pub fn around<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        let span = self.span();
        CURRENT.scope(self, work.instrument(span))
    }

    /// Calls a function in this scope.
    pub fn run<T>(self, work: impl FnOnce() -> T) -> T {
        let _entered = self.span().entered();
        CURRENT.sync_scope(self, work)
    }

    fn span(&self) -> Span {
        self.0.clone().map_or(Span::none(), |(_, span)| span)
    }
}

/// Returns the labels of a metric: these, and `topic` in the [scope](TopicScope) of one.
pub fn topic_labels(others: &[(&'static str, &'static str)]) -> Vec<Label> {
    let topic = TopicScope::current().0;
    let topic = topic.map(|(topic, _)| Label::new("topic", topic));
    others.iter().map(Label::from).chain(topic).collect()
}
