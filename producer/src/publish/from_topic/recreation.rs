//! Reads the input topic from its start after it was deleted and created again.
//!
//! The client of the deleted topic may never find the leaders of the new one, so its attempt ends.
//! Until then it can commit its offsets in the new topic. So each offset has the id of its topic as a
//! label, and an offset with another id does not count, also after a restart.

use std::{sync::Arc, time::Duration};

use geoclaim_common::{
    Fault,
    kafka::{KafkaTopic, RecreationWatch},
    stream::{Decision, PositionKeeper, Prefilter, RecordView},
    task::blocking,
    telemetry,
};
use parking_lot::Mutex;

/// Time between two checks while no record arrives.
const INTERVAL: Duration = Duration::from_secs(5);

/// Start of the label of an offset. The id of the topic follows.
const LABEL: &str = "geoclaim topic ";

/// Watches the identity of the input topic. As the prefilter of a source, it passes each record, and
/// chooses where a partition starts.
#[derive(Clone)]
pub(super) struct InputWatch {
    name: String,
    topic: Arc<Mutex<RecreationWatch>>,
    /// Label for the topic that is read. Empty if the broker has no ids for topics.
    pub(super) label: String,
}

fn label_of(topic: &RecreationWatch) -> String {
    topic
        .id()
        .map(|id| format!("{LABEL}{id:032x}"))
        .unwrap_or_default()
}

impl InputWatch {
    pub(super) async fn open(topic: &KafkaTopic) -> Result<Self, Fault> {
        let name = topic.name().to_owned();
        let topic = topic.clone();
        let topic = blocking(move || RecreationWatch::open(topic.kafka(), topic.name())).await?;
        Ok(Self {
            name,
            label: label_of(&topic),
            topic: Arc::new(Mutex::new(topic)),
        })
    }

    /// Returns the label for the topic that has the name now.
    pub(super) async fn current_label(&self) -> Result<String, Fault> {
        let watch = self.clone();
        blocking(move || {
            let mut topic = watch.topic.lock();
            if topic.is_recreated()? {
                telemetry::topic_recreated(&watch.name);
            }
            Ok(label_of(&topic))
        })
        .await
    }

    /// Fails if the topic was recreated. The records that have arrived can then be from the middle
    /// of the new topic.
    pub(super) async fn check(&self) -> Result<(), Fault> {
        if self.current_label().await? == self.label {
            return Ok(());
        }
        Err(self.recreation())
    }

    /// Completes when the topic was recreated. The source may get no record that shows it.
    pub(super) async fn recreated(&self) -> Fault {
        loop {
            tokio::time::sleep(INTERVAL).await;
            match self.current_label().await {
                Ok(label) if label != self.label => return self.recreation(),
                Ok(_) => {}
                Err(fault) => telemetry::minor_failure("look at the input topic", &fault),
            }
        }
    }

    fn recreation(&self) -> Fault {
        Fault::unavailable(message!(
            "cannot read topic {} to its end: it was recreated; hint: run again",
            self.name
        ))
    }
}

impl Prefilter for InputWatch {
    fn decide(&self, _record: &RecordView<'_>) -> Decision {
        Decision::Process
    }

    fn keeper(&self) -> Option<&dyn PositionKeeper> {
        Some(self)
    }
}

impl PositionKeeper for InputWatch {
    fn start(&self, _partition: i32, committed: i64) -> i64 {
        committed
    }

    /// An offset without an id is that of an earlier release, or of an operator, and counts.
    fn start_labelled(&self, _partition: i32, committed: i64, label: Option<&str>) -> i64 {
        match label {
            Some(label) if label.starts_with(LABEL) && label != self.label => {
                telemetry::topic_recreated(&self.name);
                0
            }
            _ => committed,
        }
    }

    fn advance(&self, _partition: i32, next: i64) -> Option<i64> {
        Some(next)
    }

    fn flush(&self) {}

    fn release(&self, _partition: i32) {}
}
