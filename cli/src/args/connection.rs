//! Options that name the topic and the store.

use std::{
    ffi::OsString,
    fmt,
    path::{Path, PathBuf},
};

use clap::Args;
#[cfg(feature = "kafka")]
use geoclaim::kafka::{KafkaProperties, KafkaSettings};
use geoclaim::{
    Connection, Fault,
    topics::{LocalDirectory, TopicPlace},
};
use geoclaim_datasets::DatasetAddress;
pub(crate) use geoclaim_shard::plumbing::KAFKA_PROPERTIES;
use geoclaim_shard::plumbing::TABLE_PLACEHOLDER;
#[cfg(feature = "kafka")]
use geoclaim_shard::plumbing::kafka_settings;

use super::secrets::refuse_secrets;
use crate::{
    failure::Failure,
    output::{self, shell_word},
};

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Topic and store")]
pub(crate) struct ConnectionArgs {
    /// Keep the topic and the store in this directory, instead of Kafka and an object store. Works
    /// on one machine only
    #[arg(long, value_name = "DIR", env = "GEOCLAIM_LOCAL")]
    local: Option<PathBuf>,
    /// Kafka brokers: HOST:PORT[,HOST:PORT…]
    #[arg(long, env = "GEOCLAIM_BROKERS")]
    brokers: Option<String>,
    /// Topic of the envelopes [default with --local: features]
    #[arg(long, env = "GEOCLAIM_TOPIC")]
    topic: Option<String>,
    /// Store of large bodies: file:///DIR, s3://BUCKET/PREFIX, gs://… or az://… [default with
    /// --local: DIR/bodies]. Credentials come from the environment
    #[arg(
        long,
        env = "GEOCLAIM_STORE",
        hide_env_values = true,
        value_name = "URL"
    )]
    store: Option<String>,
    /// File with librdkafka properties, such as those for TLS and SASL: one NAME=VALUE per line
    #[arg(long, value_name = "FILE", env = "GEOCLAIM_KAFKA_CONFIG")]
    kafka_config: Option<PathBuf>,
    /// Set a librdkafka property. Passwords belong in the --kafka-config file, or in
    /// GEOCLAIM_KAFKA_PROPERTIES
    #[arg(short = 'X', long = "kafka-property", value_name = "NAME=VALUE")]
    properties: Vec<Property>,
}

/// Property of librdkafka as the user wrote it. It can be a password, so it is never printed. The
/// parser accepts any text, because it would print a text that it rejects.
#[derive(Clone)]
struct Property(String);

impl From<&str> for Property {
    fn from(text: &str) -> Self {
        Self(text.to_owned())
    }
}

impl fmt::Debug for Property {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Property")
    }
}

impl Property {
    fn pair(&self) -> Result<(String, String), Fault> {
        let (name, value) = self.0.split_once('=').ok_or_else(|| {
            Fault::configuration(message!(
                "cannot read a Kafka property: it has no \"=\"; hint: write NAME=VALUE after -X"
            ))
        })?;
        Ok((name.trim().to_owned(), value.to_owned()))
    }
}

impl ConnectionArgs {
    /// Returns whether neither brokers nor a directory is named.
    pub(crate) fn is_empty(&self) -> bool {
        self.local.is_none() && self.brokers.is_none()
    }

    /// Uses a directory for the topic and the store, like --local.
    pub(crate) fn use_directory(&mut self, directory: PathBuf) {
        self.local = Some(directory);
        self.store = None;
    }

    /// Uses the dataset at a URL, instead of the store and the topic that the settings name.
    pub(crate) fn use_dataset(&mut self, address: DatasetAddress, keeps_brokers: bool) {
        self.local = None;
        self.store = Some(address.store);
        self.topic = Some(address.name);
        if !keeps_brokers {
            self.brokers = None;
        }
    }

    /// Returns the environment variables with which another command connects in the same way;
    /// `None` for those to remove.
    pub(crate) fn environment(&self) -> [(&'static str, Option<OsString>); 6] {
        let inherited = std::env::var(KAFKA_PROPERTIES).ok();
        let typed = self.properties.iter().map(|property| &*property.0);
        let properties: Vec<&str> = inherited.as_deref().into_iter().chain(typed).collect();

        [
            ("GEOCLAIM_LOCAL", self.local.clone().map(OsString::from)),
            ("GEOCLAIM_BROKERS", self.brokers.clone().map(OsString::from)),
            ("GEOCLAIM_TOPIC", self.topic.clone().map(OsString::from)),
            ("GEOCLAIM_STORE", self.store.clone().map(OsString::from)),
            (
                "GEOCLAIM_KAFKA_CONFIG",
                self.kafka_config.clone().map(OsString::from),
            ),
            (
                KAFKA_PROPERTIES,
                (!properties.is_empty()).then(|| properties.join("\n").into()),
            ),
        ]
    }

    /// Returns the options with which a person connects to the same topic and store, as words of a
    /// shell. Leaves out values that contain a password.
    #[cfg(feature = "kafka")]
    pub(crate) fn words(&self) -> Vec<String> {
        let config_file = self
            .kafka_config
            .as_ref()
            .map(|file| file.to_string_lossy().into_owned());
        let options = [
            ("--brokers", self.brokers.clone()),
            ("--topic", self.topic.clone()),
            ("--store", self.store.clone()),
            ("--kafka-config", config_file),
        ]
        .into_iter()
        .filter_map(|(name, value)| Some((name, value?)));

        let variable = std::env::var(KAFKA_PROPERTIES).unwrap_or_default();
        let inherited = KafkaProperties::parse(&variable).unwrap_or_default();
        let properties = inherited
            .iter()
            .map(|(name, value)| format!("{name}={value}"))
            .chain(self.properties.iter().map(|property| property.0.clone()))
            .map(|property| ("-X", property));

        options
            .chain(properties)
            .filter(|(name, value)| refuse_secrets(&["".into(), name.into(), value.into()]).is_ok())
            .flat_map(|(name, value)| [name.to_owned(), shell_word(value.as_ref())])
            .collect()
    }

    /// Returns the directory of --local.
    pub(crate) fn local(&self) -> Option<&Path> {
        self.local.as_deref()
    }

    /// Returns where the topic is.
    pub(crate) fn place(&self) -> Result<TopicPlace, Failure> {
        match (&self.local, &self.brokers) {
            (Some(_), Some(_)) => Err(Failure::misuse(message!(
                "cannot connect: --local (GEOCLAIM_LOCAL) and --brokers (GEOCLAIM_BROKERS) are both set; hint: remove one of them"
            ))),
            (Some(directory), None) => Ok(TopicPlace::Local(LocalDirectory::new(directory))),
            #[cfg(feature = "kafka")]
            (None, Some(brokers)) => Ok(TopicPlace::Kafka(self.settings(brokers)?)),
            #[cfg(not(feature = "kafka"))]
            (None, Some(_)) => Err(Failure::without_feature("connect to Kafka", "kafka")),
            (None, None) => Err(Failure::misuse(message!(
                "cannot connect: no brokers; hint: give --brokers HOST:PORT, or --local DIR to work without Kafka"
            ))),
        }
    }

    /// Returns the connection to the topic and the store. It prints its notices.
    pub(crate) fn connect(&self) -> Result<Connection, Failure> {
        let connection = Connection::new(self.place()?, self.topic()?, self.store()?);
        Ok(connection.on_notice(output::notice))
    }

    /// Returns the connection to a dataset, which can have a store alone.
    pub(crate) fn connect_to_dataset(&self) -> Result<Connection, Failure> {
        if self.is_empty() {
            Ok(Connection::dataset(self.store()?, self.topic()?).on_notice(output::notice))
        } else {
            self.connect()
        }
    }

    /// Returns the topic, if the user has named one.
    pub(crate) fn given_topic(&self) -> Option<&str> {
        self.topic.as_deref()
    }

    /// Returns whether the topic is a template, which stands for the topics of several tables.
    pub(crate) fn names_tables(&self) -> bool {
        self.given_topic()
            .is_some_and(|topic| topic.contains(TABLE_PLACEHOLDER))
    }

    /// Returns the connection for a command that works only with Kafka.
    pub(crate) fn connect_to_kafka(&self) -> Result<Connection, Failure> {
        if self.is_empty() {
            return Err(Failure::misuse(message!(
                "cannot connect: no brokers; hint: give --brokers HOST:PORT, or set GEOCLAIM_BROKERS"
            )));
        }
        if self.place()?.is_local() {
            return Err(Failure::misuse(message!(
                "cannot use --local: this command needs Kafka; hint: give --brokers HOST:PORT instead"
            )));
        }
        self.connect()
    }

    #[cfg(feature = "kafka")]
    fn settings(&self, brokers: &str) -> Result<KafkaSettings, Fault> {
        let typed = self
            .properties
            .iter()
            .map(Property::pair)
            .collect::<Result<KafkaProperties, Fault>>()?;
        kafka_settings(brokers, self.kafka_config.as_deref(), typed)
    }

    /// Returns the name of the topic.
    pub(crate) fn topic(&self) -> Result<&str, Failure> {
        if let Some(topic) = &self.topic {
            return Ok(topic);
        }
        if self.local.is_some() {
            return Ok(Connection::LOCAL_TOPIC);
        }

        if crate::failure::is_of_datasets() {
            // The hint to give a name would make this dataset the store of another one.
            if self
                .store
                .as_deref()
                .and_then(DatasetAddress::split)
                .is_some()
            {
                return Err(Failure::misuse(message!(
                    "cannot choose a dataset: the store is the URL of a dataset; hint: give that URL as an argument, without --store"
                )));
            }
            if self.brokers.is_none() {
                return Err(Failure::misuse(message!(
                    "cannot choose a dataset: none is named; hint: give --dataset NAME, or set GEOCLAIM_TOPIC"
                )));
            }
        }
        Err(Failure::misuse(message!(
            "cannot connect: no topic; hint: give --topic NAME, or set GEOCLAIM_TOPIC"
        )))
    }

    /// Returns the URL of the store; `None` if the user has named none.
    pub(crate) fn optional_store(&self) -> Option<String> {
        self.store
            .clone()
            .or_else(|| Some(LocalDirectory::new(self.local.as_ref()?).store()))
    }

    /// Returns the URL of the store.
    pub(crate) fn store(&self) -> Result<String, Failure> {
        self.optional_store().ok_or_else(|| {
            Failure::misuse(
                message!("cannot connect: no store; hint: give --store URL, such as --store file:///DIR, or set GEOCLAIM_STORE"),
            )
        })
    }
}
