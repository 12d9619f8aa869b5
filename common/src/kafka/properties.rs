//! Properties of librdkafka that callers can set by name.

use std::{collections::BTreeMap, fs, path::Path};

use secrecy::{ExposeSecret as _, SecretString};

use crate::{Fault, Setting};

/// Properties that callers cannot set, each with the reason.
pub(crate) const REFUSED_PROPERTIES: &[(&str, &str)] = &[
    (
        "enable.idempotence",
        "without it, a retry could write a record twice or out of order",
    ),
    ("acks", "an acknowledged record could be lost"),
    (
        "request.required.acks",
        "an acknowledged record could be lost",
    ),
    (
        "enable.gapless.guarantee",
        "it is experimental, and any gap stops the producer",
    ),
    (
        "delivery.report.only.error",
        "without the reports, a publisher cannot know that a record was written",
    ),
    ("transactional.id", "use the transactional id of the sink"),
    (
        "enable.auto.offset.store",
        "offsets would be stored before records are processed",
    ),
    (
        "enable.auto.commit",
        "only offsets of processed records may be committed",
    ),
    (
        "auto.offset.reset",
        "a new group must read the existing records",
    ),
    (
        "isolation.level",
        "records of aborted transactions must stay hidden",
    ),
    (
        "partition.assignment.strategy",
        "all members of a group must use one strategy",
    ),
    (
        "group.protocol",
        "all members of a group must use one protocol",
    ),
];

/// Properties that callers cannot set, each with the advice and the setting that replace it.
pub(crate) const REPLACED_PROPERTIES: [(&str, &str, Setting); 4] = [
    (
        "bootstrap.servers",
        "name the brokers directly",
        Setting::Brokers,
    ),
    (
        "metadata.broker.list",
        "name the brokers directly",
        Setting::Brokers,
    ),
    ("group.id", "name the group directly", Setting::Group),
    (
        "enable.partition.eof",
        "let the consumer stop at the end instead",
        Setting::UntilEnd,
    ),
];

/// Properties of Java clients, each with what librdkafka has instead.
const JAVA_PROPERTIES: &[(&str, &str)] = &[
    (
        "sasl.jaas.config",
        "set sasl.username and sasl.password instead",
    ),
    (
        "ssl.truststore.location",
        "set ssl.ca.location to a PEM file instead",
    ),
    (
        "ssl.truststore.password",
        "set ssl.ca.location to a PEM file, which has no password",
    ),
    (
        "ssl.truststore.type",
        "set ssl.ca.location to a PEM file instead",
    ),
    (
        "sasl.login.callback.handler.class",
        "set sasl.oauthbearer.method=oidc instead",
    ),
    (
        "sasl.client.callback.handler.class",
        "set sasl.oauthbearer.method=oidc instead",
    ),
];

/// Second names of properties, each with the name that this crate uses. With both names, the client
/// would choose one at random.
const ALIASES: &[(&str, &str)] = &[
    ("compression.type", "compression.codec"),
    ("delivery.timeout.ms", "message.timeout.ms"),
    ("max.partition.fetch.bytes", "fetch.message.max.bytes"),
    ("queue.buffering.max.ms", "linger.ms"),
    ("sasl.mechanisms", "sasl.mechanism"),
];

/// Words in a property name that mark its value as secret.
const SECRET_WORDS: &[&str] = &[
    "password",
    "secret",
    "token.value",
    "jaas",
    "key.pem",
    "passphrase",
    "oauthbearer.config",
];

/// Properties of librdkafka by name. No value is ever printed, because it can be a password.
#[derive(Clone, Debug, Default)]
pub struct KafkaProperties(BTreeMap<String, SecretString>);

impl KafkaProperties {
    /// Returns whether the value of a property is a secret.
    pub fn is_secret(name: &str) -> bool {
        SECRET_WORDS.iter().any(|word| name.contains(word))
    }

    /// Reads lines `NAME=VALUE`, as in a configuration file of `kcat`. Empty lines and lines that
    /// begin with `#` are skipped.
    ///
    /// # Errors
    /// [`crate::FaultKind::Configuration`]: a line has no `=`. The error has the number of the line, and not its text.
    pub fn parse(text: &str) -> Result<Self, Fault> {
        let mut properties = Self::default();
        for (index, line) in text.lines().map(str::trim).enumerate() {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let Some((name, value)) = line.split_once('=') else {
                return Err(Fault::configuration(message!(
                    "cannot read Kafka properties: line {} has no \"=\"; hint: write NAME=VALUE",
                    index + 1
                )));
            };
            properties.set(name.trim(), value.trim());
        }
        Ok(properties)
    }

    /// Reads a file with one property in each line.
    ///
    /// # Errors
    /// [`crate::FaultKind::Configuration`]: the file cannot be read.
    pub fn read(file: &Path) -> Result<Self, Fault> {
        let text = fs::read_to_string(file).map_err(|error| {
            Fault::configuration(message!(
                "cannot read Kafka properties from {}: {error}",
                file.display()
            ))
        })?;
        Self::parse(text.trim_start_matches('\u{feff}'))
    }

    /// Sets a property. Replaces an earlier value.
    pub fn set(&mut self, name: impl Into<String>, value: impl Into<String>) {
        let mut name = name.into();
        if let Some((_, canonical)) = ALIASES.iter().find(|(alias, _)| *alias == name) {
            name = (*canonical).to_owned();
        }
        self.0.insert(name, value.into().into());
    }

    /// Sets all properties of `others`.
    pub fn extend(&mut self, others: Self) {
        self.0.extend(others.0);
    }

    /// Returns the value of a property.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|value| value.expose_secret())
    }

    /// Returns all names and values, in the order of the names.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0
            .iter()
            .map(|(name, value)| (&**name, value.expose_secret()))
    }

    /// Checks that no property is refused, and that none is for Java clients.
    pub(super) fn validate(&self) -> Result<(), Fault> {
        if let Some((name, why)) = self.first_set_of(REFUSED_PROPERTIES) {
            return Err(Fault::configuration(message!(
                "cannot set property {name}: {why}"
            )));
        }

        let is_set = |name: &str| self.0.contains_key(name);
        if let Some((name, advice, setting)) =
            REPLACED_PROPERTIES.iter().find(|(name, ..)| is_set(name))
        {
            let fault = Fault::configuration(message!("cannot set property {name}: {advice}"));
            return Err(fault.about(*setting));
        }
        if let Some((name, mut instead)) = self.first_set_of(JAVA_PROPERTIES) {
            if self.get(name).is_some_and(|value| value.contains(".msk.")) {
                instead = "for Amazon MSK, set only sasl.mechanism=AWS_MSK_IAM";
            }
            return Err(Fault::configuration(message!(
                "cannot set property {name}: only Java clients have it; hint: {instead}"
            )));
        }

        if let Some(name) = self.0.keys().find(|name| needs_mechanism(name))
            && self.get("sasl.mechanism").is_none()
        {
            return Err(Fault::configuration(message!(
                "cannot use {name} without a mechanism; hint: set sasl.mechanism to PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER"
            )));
        }
        Ok(())
    }

    /// Returns the first entry of a table whose property is set.
    fn first_set_of<'a>(&self, table: &[(&'a str, &'a str)]) -> Option<(&'a str, &'a str)> {
        table
            .iter()
            .find(|(name, _)| self.0.contains_key(*name))
            .copied()
    }
}

/// Returns whether a property has an effect only together with `sasl.mechanism`.
fn needs_mechanism(name: &str) -> bool {
    matches!(name, "sasl.username" | "sasl.password") || name.starts_with("sasl.oauthbearer.")
}

impl<N: Into<String>, V: Into<String>> FromIterator<(N, V)> for KafkaProperties {
    fn from_iter<I: IntoIterator<Item = (N, V)>>(pairs: I) -> Self {
        let mut properties = Self::default();
        for (name, value) in pairs {
            properties.set(name, value);
        }
        properties
    }
}

impl<N: Into<String>, V: Into<String>, const COUNT: usize> From<[(N, V); COUNT]>
    for KafkaProperties
{
    fn from(pairs: [(N, V); COUNT]) -> Self {
        pairs.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_has_one_property_in_each_line() {
        let text = "# managed broker\n\nsasl.username = a=b\nsasl.password=hunter2\n";
        let properties = KafkaProperties::parse(text).unwrap();
        let pairs: Vec<_> = properties.iter().collect();
        assert_eq!(
            pairs,
            [("sasl.password", "hunter2"), ("sasl.username", "a=b")]
        );
        let shown = format!("{properties:?}");
        assert!(
            shown.contains("sasl.password") && !shown.contains("hunter2"),
            "{shown}"
        );
        let fault = KafkaProperties::parse("\nhunter2").unwrap_err();
        assert!(fault.to_string().contains("line 2"), "{fault}");
        assert!(!fault.to_string().contains("hunter2"), "{fault}");
    }

    #[test]
    fn both_names_of_a_property_are_one() {
        let mut properties = KafkaProperties::from([("message.timeout.ms", "1")]);
        properties.set("delivery.timeout.ms", "2");
        let pairs: Vec<_> = properties.iter().collect();
        assert_eq!(pairs, [("message.timeout.ms", "2")]);
    }

    #[test]
    fn properties_of_java_clients_are_refused_with_the_right_ones() {
        let properties = KafkaProperties::from([("sasl.jaas.config", "x")]);
        let fault = properties.validate().unwrap_err();
        assert!(fault.to_string().contains("sasl.username"), "{fault}");
        let handler = "software.amazon.msk.auth.iam.IAMClientCallbackHandler";
        let properties = KafkaProperties::from([("sasl.client.callback.handler.class", handler)]);
        let fault = properties.validate().unwrap_err();
        assert!(fault.to_string().contains("AWS_MSK_IAM"), "{fault}");
    }
}
