//! Maintenance of a Kafka topic and its store: sweep, audit and redrive.

mod referrers;

use std::{ops::ControlFlow, sync::Arc};

use geoclaim_common::{
    Fault, Setting,
    clock::SystemClock,
    kafka::{DEFAULT_MESSAGE_BYTES, KafkaWriter, facts_of_existing},
    store,
};
use geoclaim_consumer::redrive::{NotSent, Redrive, RedriveReport, RedriveSettings};
use geoclaim_producer::{
    audit::{Audit, AuditSettings},
    sweep::{Sweep, SweepSettings},
};

use crate::{Connection, topics::blocking};
pub use referrers::Referrers;

impl Connection {
    /// Prepares a sweep of the store, which reads the topic, its dead letters and all `referrers`.
    /// Start it with [`Sweep::run`].
    ///
    /// # Errors
    /// [`FaultKind::Configuration`](crate::FaultKind::Configuration) for a local directory or a
    /// wrong setting, and the errors of the store and the broker.
    pub async fn sweep(
        &self,
        settings: SweepSettings,
        referrers: &Referrers,
    ) -> Result<Sweep, Fault> {
        let kafka = self.place().kafka_to("sweep")?;
        settings.validate()?;
        let deadline = settings.timing.publish_deadline;
        let delivery = kafka.delivery_timeout()?;
        if deadline <= delivery {
            return Err(Fault::configuration(format!(
                "cannot sweep with a publish deadline of {} s: publishers can take {} s to deliver a record; lower \
                 message.timeout.ms for the publishers and here, or raise the deadline",
                deadline.as_secs(),
                delivery.as_secs()
            ))
            .about(Setting::PublishDeadline));
        }
        let store = self.readable_store().await?;
        // The lease needs conditional creates.
        store::check_creates(&store).await?;
        referrers.forget(kafka, self.topic_name(), &store).await?;
        let lifecycle = referrers.lifecycle(self.store_url()).await?;
        let (topics, _) = referrers.topics(self, kafka).await?;
        Ok(Sweep {
            settings,
            deleter: self.open_store(store::open_without_retries)?,
            store,
            lifecycle,
            logs: referrers.logs(kafka, topics),
            spool_directory: None,
            counters: Arc::default(),
        })
    }

    /// Prepares an audit of the topic, its dead letters, all `referrers` and the store. Change its
    /// settings if needed, and start it with [`Audit::run`].
    ///
    /// # Errors
    /// [`FaultKind::Configuration`](crate::FaultKind::Configuration) for a local directory, and the
    /// errors of the store and the broker.
    pub async fn audit(&self, referrers: &Referrers) -> Result<Audit, Fault> {
        let kafka = self.place().kafka_to("audit")?;
        let store = self.readable_store().await?;
        let (topics, dead_letters) = referrers.topics(self, kafka).await?;
        Ok(Audit {
            settings: AuditSettings {
                dead_letters,
                archives: referrers.archives.clone(),
                ..AuditSettings::new(kafka.clone(), topics)
            },
            store,
            lifecycle: referrers.lifecycle(self.store_url()).await?,
            counters: Arc::default(),
        })
    }

    /// Checks the dead letters and, if `sends` is true, sends their records to the topic again.
    /// `settings.topic` is replaced by the topic of the connection.
    ///
    /// # Errors
    /// Those of [`Redrive::run`], which also describes `on_not_sent` and the result.
    pub async fn redrive(
        &self,
        settings: RedriveSettings,
        sends: bool,
        on_not_sent: impl FnMut(&str, NotSent<'_>),
    ) -> Result<(RedriveReport, Result<(), Fault>), Fault> {
        let kafka = self.place().kafka_to("redrive dead letters")?;
        let resolver = self.resolver().await?;
        let (topic, letters) = (self.topic_name().to_owned(), self.dead_letter_topic_name());
        let asked = (kafka.clone(), topic.clone());
        let facts = blocking(move || facts_of_existing(&asked.0, &asked.1)).await?;
        let bytes = facts.max_message_bytes.unwrap_or(DEFAULT_MESSAGE_BYTES);
        let open = |topic: &str| match sends {
            true => KafkaWriter::open(kafka, topic, bytes).map(|sink| Some(Arc::new(sink) as _)),
            false => Ok(None),
        };
        let redrive = Redrive {
            resolver,
            sink: open(&topic)?,
            receipts: open(&letters)?,
            settings: RedriveSettings { topic, ..settings },
            clock: Arc::new(SystemClock),
        };
        let read = || self.place().read(&letters, |_| ControlFlow::Continue(true));
        redrive.run(read, on_not_sent).await
    }
}
