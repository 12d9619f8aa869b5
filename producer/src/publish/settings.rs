//! Settings of a publisher.

use std::time::Duration;

use geoclaim_common::{
    Fault, Message, Setting, Spool, chunk_table::COORDINATES_LEVEL, encoding,
    envelope::EnvelopeForm, fault::RetrySettings, limits, retention::ProtocolTiming,
};
use geoclaim_geometry::extent::MeasureOptions;
use geoclaim_sources::{
    EventProperties,
    identity::IdRule,
    read::{CrsRule, EventUnit, ReadOptions},
};

use crate::put::PutSettings;

/// Delivery timeout if neither the settings nor the writer have one. The same as the
/// default of the Kafka writer.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(120);

/// Settings of a publisher.
#[derive(Clone, Debug, PartialEq)]
pub struct PublishSettings {
    /// Name of the run. Under the same name, an unchanged feature keeps its event id. Default: a new
    /// unique name.
    pub run: String,
    /// Source of a feature's id. Default: its member `id`.
    pub id_rule: IdRule,
    /// Property with the version of a feature, an integer that increases with each change. Default:
    /// none.
    pub version_property: Option<String>,
    /// Properties with the id and the time of each event. Default: none.
    pub event_properties: EventProperties,
    /// How the `crs` members in a feed are treated. A source has its own rule. Default: the rule that
    /// follows from the CRS in `measure`.
    pub crs_rule: Option<CrsRule>,
    /// Part of the input that becomes one event. Default: each feature.
    pub event_unit: EventUnit,
    /// Form of the envelopes. Default: that of geoclaim.
    pub form: EnvelopeForm,
    /// Settings for measuring bodies. Default: [`MeasureOptions::default`] with covers of up to 400
    /// bytes. If `cover_bytes` is 0, envelopes have no cover, and consumers fetch more bodies.
    pub measure: MeasureOptions,
    /// Maximum size of a record with an inline body, in bytes as the broker counts them. If a
    /// record would be larger, its body is stored. Default: 262,144.
    pub inline_limit_bytes: usize,
    /// Maximum size of a body, in bytes. Default: 256 MiB.
    pub body_bytes: u64,
    /// Zstandard compression level for stored bodies, 1 to 19, or 0 for settings that suit
    /// coordinates. Default: `None`, no compression.
    pub zstd_level: Option<i32>,
    /// Maximum total size of the bodies in flight, in bytes. The body that is being read does not
    /// count. Default: 24 MiB.
    pub in_flight_bytes: u64,
    /// Settings for bodies that are kept in a file because they are too large for memory. They do
    /// not count towards `in_flight_bytes`. Default: [`Spool::default`], but a body of
    /// `in_flight_bytes` or more is always kept in a file. With the [order by feature](super::EventOrder::Feature),
    /// a body also waits there for its reservation of `in_flight_bytes`.
    pub spool: Spool,
    /// Maximum number of bodies that are measured and stored at the same time. Default: 16.
    pub concurrency: usize,
    /// Maximum time from the first attempt to store a body to the start of its last retry. Default:
    /// 120 s.
    pub put_timeout: Duration,
    /// Pauses between the attempts to store a body.
    pub retry: RetrySettings,
    /// Maximum age at which a record of the topic can still be read. Together with the margins of
    /// `timing`, this is the retention boundary: the publisher rewrites a stored body that is older
    /// than half of it. Default: the retention of the topic, or 0 if it is unknown.
    pub topic_retention: Option<Duration>,
    /// Maximum time for the delivery of a record: Kafka's `message.timeout.ms`. Default: the
    /// timeout of the writer, or 120 s if it is unknown.
    pub delivery_timeout: Option<Duration>,
    /// Timing of the protocol between publishers and the sweep.
    pub timing: ProtocolTiming,
}

impl Default for PublishSettings {
    fn default() -> Self {
        Self {
            run: geoclaim_sources::identity::new_run(),
            id_rule: IdRule::Member,
            version_property: None,
            event_properties: EventProperties::default(),
            crs_rule: None,
            event_unit: EventUnit::Feature,
            form: EnvelopeForm::default(),
            measure: MeasureOptions {
                cover_bytes: limits::COVER_BYTES,
                ..MeasureOptions::default()
            },
            inline_limit_bytes: limits::INLINE_RECORD_BYTES,
            body_bytes: limits::BODY_BYTES,
            zstd_level: None,
            in_flight_bytes: limits::PUBLISH_IN_FLIGHT_BYTES,
            spool: Spool::default(),
            concurrency: 16,
            put_timeout: Duration::from_secs(120),
            retry: RetrySettings::default(),
            topic_retention: None,
            delivery_timeout: None,
            timing: ProtocolTiming::default(),
        }
    }
}

impl PublishSettings {
    /// Checks the settings, and that the topic accepts records up to the inline limit.
    ///
    /// # Errors
    /// [`geoclaim_common::FaultKind::Configuration`] with the invalid setting and its allowed
    /// values.
    pub fn validate(&self, max_message_bytes: Option<usize>) -> Result<(), Fault> {
        let cannot = |why: Message, setting| {
            Err(Fault::configuration(message!("cannot publish: {why}")).about(setting))
        };
        if self.run.is_empty() {
            return cannot(
                message!("the name of the run is empty; hint: choose one"),
                Setting::Run,
            );
        }
        if self.concurrency == 0 {
            return cannot(
                message!("the concurrency is 0; hint: raise it"),
                Setting::Concurrency,
            );
        }
        if self.in_flight_bytes == 0 {
            return cannot(
                message!("the memory budget is 0; hint: raise it"),
                Setting::InFlightBytes,
            );
        }
        if self.body_bytes == 0 {
            return cannot(
                message!("the maximum size of a body is 0; hint: raise it"),
                Setting::BodyBytes,
            );
        }
        if self
            .zstd_level
            .is_some_and(|level| level != COORDINATES_LEVEL && !encoding::LEVELS.contains(&level))
        {
            return Err(Fault::configuration(message!(
                "cannot compress bodies: zstd_level must be from {} to {}; hint: change it",
                encoding::LEVELS.start(),
                encoding::LEVELS.end()
            )));
        }

        if self.inline_limit_bytes < limits::CLAIM_RECORD_BYTES {
            let detail = message!(
                "cannot publish with an inline limit of {}: a record with a claim check needs {}; hint: raise it",
                self.inline_limit_bytes,
                limits::CLAIM_RECORD_BYTES
            );
            return Err(Fault::configuration(detail).about(Setting::InlineLimit));
        }

        self.timing.validate()?;
        if self.delivery() >= self.timing.publish_deadline {
            return Err(Fault::configuration(message!(
                "cannot publish: the delivery of a record can take {} s, but the publish deadline is {} s; hint: lower \
                 message.timeout.ms or raise the deadline",
                self.delivery().as_secs(),
                self.timing.publish_deadline.as_secs()
            )).about(Setting::PublishDeadline));
        }

        if let Some(topic_limit) = max_message_bytes
            && self
                .inline_limit_bytes
                .saturating_add(limits::RECORD_OVERHEAD_BYTES)
                > topic_limit
        {
            return Err(Fault::configuration(message!(
                "cannot publish: the inline limit ({}) plus {} bytes of overhead exceeds the topic's \
                 max.message.bytes ({topic_limit}); hint: raise max.message.bytes, or lower the inline limit to {}",
                self.inline_limit_bytes,
                limits::RECORD_OVERHEAD_BYTES,
                topic_limit.saturating_sub(limits::RECORD_OVERHEAD_BYTES),
            )).about(Setting::InlineLimit));
        }
        Ok(())
    }

    /// Returns the settings for storing bodies.
    #[doc(hidden)]
    pub fn put(&self) -> PutSettings {
        let boundary = self
            .topic_retention
            .unwrap_or_default()
            .saturating_add(self.timing.slack());

        PutSettings {
            retry: self.retry,
            deadline: self.put_timeout,
            boundary,
            timing: self.timing,
            delivery: self.delivery(),
        }
    }

    /// Returns the maximum time for the delivery of a record.
    pub(super) fn delivery(&self) -> Duration {
        self.delivery_timeout.unwrap_or(DELIVERY_TIMEOUT)
    }

    /// Returns the settings for reading the sources.
    pub(super) fn read_options(&self) -> ReadOptions {
        // A body larger than `in_flight_bytes` must not be in memory while it is read either.
        let spool = Spool {
            from_bytes: self.spool.from_bytes.min(self.in_flight_bytes),
            ..self.spool.clone()
        };
        ReadOptions {
            event_unit: self.event_unit,
            max_bytes: self.body_bytes,
            crs: self.measure.scan.crs,
            spool,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_inline_limit_above_what_the_topic_takes_is_refused_at_the_start() {
        let settings = PublishSettings::default();
        settings.validate(None).unwrap();
        settings.validate(Some(1_048_588)).unwrap();
        let fault = settings.validate(Some(262_144)).unwrap_err();
        assert!(
            fault
                .to_string()
                .contains("lower the inline limit to 258048"),
            "{fault}"
        );
        assert_eq!(fault.settings(), [Setting::InlineLimit]);
    }
}
