//! Converts Kafka errors to faults.

use rdkafka::{error::KafkaError, types::RDKafkaErrorCode as Code};

use crate::{Fault, FaultKind, Message};

/// Use of a topic, from which an authorization error names the missing permission and its resource.
#[derive(Clone, Copy, Debug)]
pub(super) struct TopicAccess<'a> {
    pub(super) topic: &'a str,
    /// Operation of Kafka's ACLs, such as `Read`.
    right: &'static str,
    /// Group in which the client is a member, or whose offsets it uses.
    pub(super) group: Option<&'a str>,
    pub(super) transactional_id: Option<&'a str>,
}

impl<'a> TopicAccess<'a> {
    pub(super) fn to(right: &'static str, topic: &'a str) -> Self {
        Self {
            topic,
            right,
            group: None,
            transactional_id: None,
        }
    }

    pub(super) fn in_group(self, group: &'a str) -> Self {
        Self {
            group: Some(group),
            ..self
        }
    }

    /// Converts an error of this use to a fault.
    pub(super) fn fault(&self, error: &KafkaError) -> Fault {
        let Self { topic, right, .. } = self;
        let advice = match (code_of(error), self.group, self.transactional_id) {
            (Some(Code::TopicAuthorizationFailed), ..) => {
                format!("grant {right} for the topic {topic}")
            }
            // A producer gets its id only if it may write to some topic.
            (Some(Code::ClusterAuthorizationFailed), ..) if *right == "Write" => format!(
                "grant Write for the topic {topic}, and before Kafka 2.8 also IdempotentWrite for the cluster"
            ),
            (Some(Code::GroupAuthorizationFailed), Some(group), _) => {
                format!("grant Read for the group {group}")
            }
            (Some(Code::TransactionalIdAuthorizationFailed), _, Some(id)) => {
                format!("grant Write for the transactional id {id}")
            }
            _ => return fault_of(error),
        };
        Fault::configuration(message!("{}; hint: {advice}", text_of(error)))
    }
}

/// Returns the code of an error.
pub(super) fn code_of(error: &KafkaError) -> Option<Code> {
    match error {
        KafkaError::AdminOp(code) => Some(*code),
        other => other.rdkafka_error_code(),
    }
}

/// Converts a Kafka error to a fault. The kind decides what the caller does next.
pub(super) fn fault_of(error: &KafkaError) -> Fault {
    let code = code_of(error);
    if let Some(remedy) = code.and_then(remedy_for) {
        return Fault::configuration(message!("{}{remedy}", text_of(error)));
    }

    let kind = match error {
        KafkaError::ClientConfig(..)
        | KafkaError::ClientCreation(..)
        | KafkaError::Subscription(..)
        | KafkaError::Nul(..)
        | KafkaError::MessageConsumptionFatal(_) => FaultKind::Configuration,
        _ => code.map_or(FaultKind::Unavailable, kind_of),
    };
    Fault::new(kind, text_of(error))
}

/// Returns a fault that names the action which `cause` has prevented.
pub(super) fn cannot(action: &str, cause: &Fault) -> Fault {
    Fault::new(cause.kind, message!("cannot {action}: {cause}")).caused_by(cause)
}

impl From<KafkaError> for Fault {
    /// Drops the original error: its text can hold a password.
    fn from(error: KafkaError) -> Self {
        fault_of(&error)
    }
}

/// Properties whose values are safe to print and help to explain an error.
const PUBLIC_PROPERTIES: [&str; 3] = ["security.protocol", "sasl.mechanism", "sasl.mechanisms"];

/// Returns the end of the message for a refusal that no retry can cure: what to do about it.
fn remedy_for(code: Code) -> Option<Message> {
    Some(match code {
        Code::TopicAuthorizationFailed => {
            message!("; hint: grant Describe, and Read or Write, for this topic")
        }
        Code::GroupAuthorizationFailed => message!("; hint: grant Read for this consumer group"),
        Code::TransactionalIdAuthorizationFailed => {
            message!("; hint: grant Write for this transactional id")
        }
        Code::ClusterAuthorizationFailed => {
            message!("; hint: grant IdempotentWrite for the cluster")
        }

        Code::InvalidSessionTimeout => {
            message!(
                "; hint: set session.timeout.ms between the broker's group.min.session.timeout.ms and group.max.session.timeout.ms"
            )
        }
        Code::InvalidTransactionTimeout => {
            message!(
                "; hint: lower transaction.timeout.ms, which is 60000 by default, or raise the broker's transaction.max.timeout.ms"
            )
        }
        Code::InvalidGroupId => message!("; hint: choose another name for the consumer group"),
        Code::InconsistentGroupProtocol => {
            message!("; other programs use this consumer group; hint: choose another")
        }
        Code::FencedInstanceId => message!("; hint: give each member its own group.instance.id"),

        Code::UnsupportedCompressionType => {
            message!("; hint: set compression.type to one that the broker has")
        }
        Code::MessageBatchTooLarge => {
            message!("; hint: lower batch.size, or raise the topic's segment.bytes")
        }
        Code::InvalidTimestamp => message!("; hint: correct the clock of this machine"),
        Code::InvalidTopic => {
            message!("; hint: use up to 249 letters, digits and the signs . _ - for its name")
        }
        Code::InvalidPartitions => {
            message!("; hint: use a number of partitions that the cluster allows")
        }
        Code::InvalidRequiredAcks
        | Code::UnsupportedVersion
        | Code::UnsupportedForMessageFormat => {
            message!("; hint: use a broker that has idempotent producers and transactions")
        }

        Code::SaslAuthenticationFailed
        | Code::UnsupportedSASLMechanism
        | Code::IllegalSASLState
        | Code::DelegationTokenExpired => message!("; hint: check the properties sasl.*"),
        _ => return None,
    })
}

/// Returns the error text. Hides the value of a rejected property, which may be a password.
fn text_of(error: &KafkaError) -> String {
    let KafkaError::ClientConfig(_, problem, name, value) = error else {
        return format!("Kafka: {error}");
    };
    let is_shown = value.is_empty() || PUBLIC_PROPERTIES.contains(&name.as_str());
    let problem = if is_shown {
        problem.clone()
    } else {
        problem.replace(value.as_str(), "…")
    };
    format!("cannot set the Kafka property {name}: {problem}")
}

fn kind_of(code: Code) -> FaultKind {
    match code {
        Code::UnknownTopicOrPartition
        | Code::UnknownTopic
        | Code::UnknownPartition
        | Code::PolicyViolation
        | Code::InvalidConfig
        | Code::InvalidReplicationFactor
        | Code::AutoOffsetReset => FaultKind::Configuration,
        // At the start, `contact` reports wrong credentials. Later, `login_check` does.
        Code::Authentication => FaultKind::Unavailable,
        Code::MessageSizeTooLarge | Code::InvalidRecord => FaultKind::TooLarge,
        _ => FaultKind::Unavailable,
    }
}

/// Returns whether an error says that a topic, or one of its partitions, does not exist.
pub(super) fn is_unknown_topic(error: &KafkaError) -> bool {
    matches!(
        code_of(error),
        Some(Code::UnknownTopicOrPartition | Code::UnknownTopic | Code::UnknownPartition)
    )
}

/// Returns whether an error can mean that a batch is unreadable.
pub(super) fn is_unreadable(error: &KafkaError) -> bool {
    matches!(error, KafkaError::MessageConsumption(code) if is_damage(*code))
}

/// Returns whether a code can mean that the client cannot decode a batch.
pub(super) fn is_damage(code: Code) -> bool {
    matches!(
        code,
        Code::BadCompression
            | Code::BadMessage
            | Code::NotImplemented
            | Code::CriticalSystemResource
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::{KafkaSettings, KafkaWriter};

    #[test]
    fn a_missing_right_stops_the_client_and_is_named() {
        for (code, right) in [
            (Code::TopicAuthorizationFailed, "for this topic"),
            (Code::GroupAuthorizationFailed, "for this consumer group"),
            (Code::TransactionalIdAuthorizationFailed, "transactional id"),
            (Code::ClusterAuthorizationFailed, "for the cluster"),
        ] {
            let fault = fault_of(&KafkaError::MessageConsumption(code));
            assert_eq!(fault.kind, FaultKind::Configuration);
            assert!(fault.to_string().contains(right), "{fault}");
        }
        let other = fault_of(&KafkaError::MessageConsumption(Code::NetworkException));
        assert!(!other.to_string().contains("grant"), "{other}");
    }

    fn refusal_of(name: &str, value: &str) -> String {
        let mut settings = KafkaSettings::new("localhost:1");
        settings.properties.set(name, value);
        KafkaWriter::open(&settings, "t", 1_000)
            .unwrap_err()
            .to_string()
    }

    #[tokio::test]
    async fn the_value_of_a_property_that_cannot_be_set_is_not_printed() {
        for name in [
            "sasl.pasword",
            "ssl.key.pasword",
            "linger.ms",
            "sasl.oauthbearer.client.secret",
            "compression.codec",
        ] {
            let detail = refusal_of(name, "hunter2");
            assert!(
                detail.contains(name) && !detail.contains("hunter2"),
                "{detail}"
            );
        }
        let detail = refusal_of("security.protocol", "SASL_SLS");
        assert!(detail.contains("SASL_SLS"), "{detail}");
    }
}
