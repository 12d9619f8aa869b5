//! Destination of a consumer, parsed from a text.

use geoclaim_common::{Fault, Message, Setting, ToMessage};
#[cfg(feature = "gpkg")]
use geoclaim_consumer::{
    ledger::{GeoPackageLedger, GeoPackageWrites},
    stored_features::GeoPackageFeatures,
};
use geoclaim_consumer::{
    ledger::{LedgerReader, WriteLog},
    stored_features::FeatureReader,
};
#[cfg(feature = "postgis")]
use geoclaim_consumer::{
    ledger::{PostgisLedger, PostgisWrites},
    stored_features::PostgisFeatures,
};

fn unknown_kind() -> Message {
    message!(
        "unknown kind of sink; hint: give FILE.gpkg (a GeoPackage), postgres://USER@HOST/DATABASE (PostGIS), file:///DIRECTORY, s3://BUCKET/PREFIX, \
     gs:// or az:// (a clipped copy of each body as an object), kafka:TOPIC (another topic), http://HOST/PATH (a POST for each change), or stdout: (one GeoJSON feature a line; for a file, add > features.geojsonl)"
    )
}

/// Destination of a consumer. Any text converts into it; [`SinkUrl::check`] reports a wrong one.
///
/// `Debug` prints only the kind, because a URL can contain a password.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum SinkUrl {
    /// `FILE.gpkg` or `gpkg:FILE`: a GeoPackage. Needs the Cargo feature `gpkg`.
    GeoPackage(String),
    /// `postgres://USER@HOST/DATABASE`: PostGIS. Needs the Cargo feature `postgis`.
    Postgis(String),
    /// `file:///DIRECTORY`, `s3://BUCKET/PREFIX`, `gs://…` or `az://…`: a clipped copy of each body
    /// as an object. Needs the Cargo feature `objects`.
    Objects(String),
    /// `kafka:TOPIC`: another topic. Needs the Cargo feature `kafka`.
    Topic(String),
    /// `stdout:`: lines of GeoJSON on standard output.
    StandardOutput,
    /// Any other text. It is not kept, because it can contain a password.
    Unknown,
    /// `http://HOST/PATH` or `https://…`: a service that gets each change as a CloudEvent. Needs the
    /// Cargo feature `http`.
    Http(String),
}

impl From<&String> for SinkUrl {
    fn from(text: &String) -> Self {
        text.as_str().into()
    }
}

impl From<String> for SinkUrl {
    fn from(text: String) -> Self {
        text.as_str().into()
    }
}

impl From<&str> for SinkUrl {
    fn from(text: &str) -> Self {
        let Some((scheme, rest)) = text.split_once(':') else {
            return match text {
                "stdout" | "-" => Self::StandardOutput,
                _ if text.to_ascii_lowercase().ends_with(".gpkg") => {
                    Self::GeoPackage(text.to_owned())
                }
                _ => Self::Unknown,
            };
        };

        let scheme = scheme.to_ascii_lowercase();
        let is_url = rest.starts_with("//");
        let name = rest.trim_start_matches('/');
        match &*scheme {
            "gpkg" if !rest.is_empty() => {
                Self::GeoPackage(rest.strip_prefix("//").unwrap_or(rest).to_owned())
            }
            "postgres" | "postgresql" if is_url => Self::Postgis(format!("{scheme}:{rest}")),
            "file" | "s3" | "gs" | "az" if is_url => Self::Objects(format!("{scheme}:{rest}")),
            "http" | "https" if is_url => Self::Http(text.to_owned()),
            "kafka" if !name.is_empty() => Self::Topic(name.to_owned()),
            "stdout" if rest.is_empty() => Self::StandardOutput,
            _ if text.to_ascii_lowercase().ends_with(".gpkg") && !is_url => {
                Self::GeoPackage(text.to_owned())
            }
            _ => Self::Unknown,
        }
    }
}

impl std::fmt::Debug for SinkUrl {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::GeoPackage(_) => "GeoPackage",
            Self::Postgis(_) => "Postgis",
            Self::Objects(_) => "Objects",
            Self::Topic(_) => "Topic",
            Self::StandardOutput => "StandardOutput",
            Self::Unknown => "Unknown",
            Self::Http(_) => "Http",
        })
    }
}

#[cfg_attr(
    not(all(feature = "gpkg", feature = "postgis")),
    allow(unused_variables, reason = "only some sinks take a consumer or a name")
)]
impl SinkUrl {
    /// Checks that the kind of the sink is known, and that geoclaim is compiled with it.
    ///
    /// # Errors
    /// [`FaultKind::Configuration`](crate::FaultKind::Configuration) with the kinds of sinks, or
    /// with the missing Cargo feature.
    pub fn check(&self) -> Result<(), Fault> {
        let (feature, is_compiled_in) = match self {
            Self::GeoPackage(_) => ("gpkg", cfg!(feature = "gpkg")),
            Self::Postgis(_) => ("postgis", cfg!(feature = "postgis")),
            Self::Objects(_) => ("objects", cfg!(feature = "objects")),
            Self::Topic(_) => ("kafka", cfg!(feature = "kafka")),
            Self::Http(url) => {
                service_url(url)?;
                ("http", cfg!(feature = "http"))
            }
            Self::StandardOutput => return Ok(()),
            Self::Unknown => {
                return Err(wrong(message!("cannot use the sink: {}", unknown_kind())));
            }
        };

        if is_compiled_in {
            return Ok(());
        }
        let detail = message!(
            "cannot use the sink: it is not compiled in; hint: build with the Cargo feature {feature}"
        );
        Err(Fault::configuration(detail).about(Setting::CargoFeatures))
    }

    /// Returns the error for a sink that cannot do something: that of [`SinkUrl::check`], or else
    /// one with this detail.
    pub(super) fn refusal(&self, detail: impl ToMessage) -> Fault {
        self.check().err().unwrap_or_else(|| wrong(detail))
    }

    /// Merges the log of a GeoPackage that a job has closed. Returns the notice if the file needs it still.
    #[cfg(feature = "gpkg")]
    #[doc(hidden)]
    pub async fn remaining_log(&self) -> Option<crate::Notice> {
        let Self::GeoPackage(file) = self else {
            return None;
        };
        let path = std::path::PathBuf::from(file);
        // The job that ends last looks at the log.
        if super::gpkg::GeoPackageSink::is_open(&path).await {
            return None;
        }
        let cause =
            crate::topics::blocking(move || Ok(geoclaim_common::sqlite::make_whole(&path).err()))
                .await
                .unwrap_or_else(|fault| Some(fault.message))?;
        let file = file.clone();
        Some(crate::Notice::LogRemains {
            file,
            cause: cause.sentence(),
        })
    }

    /// Returns whether the sink stores features and a ledger.
    pub fn keeps_state(&self) -> bool {
        matches!(self, Self::GeoPackage(_) | Self::Postgis(_))
    }

    /// Opens the features of a consumer in a layer for reading.
    ///
    /// # Errors
    /// Returns an error if the sink stores no features or cannot be opened, or no layer can have this name.
    pub async fn features(
        &self,
        layer: &str,
        consumer: &str,
    ) -> Result<Box<dyn FeatureReader>, Fault> {
        match self {
            #[cfg(feature = "gpkg")]
            Self::GeoPackage(file) => Ok(Box::new(GeoPackageFeatures::open(file, layer)?)),
            #[cfg(feature = "postgis")]
            Self::Postgis(url) => Ok(Box::new(PostgisFeatures::open(url, layer, consumer).await?)),
            _ => Err(self.refusal(
                message!("cannot read features from this sink: it stores none; hint: use gpkg:FILE or postgres://…"),
            )),
        }
    }

    /// Opens the ledger of a layer for reading.
    ///
    /// # Errors
    /// Returns an error if the sink has no ledger or cannot be opened, or no layer can have this name.
    pub async fn ledger(&self, layer: &str) -> Result<Box<dyn LedgerReader>, Fault> {
        match self {
            #[cfg(feature = "gpkg")]
            Self::GeoPackage(file) => Ok(Box::new(GeoPackageLedger::open(file, layer)?)),
            #[cfg(feature = "postgis")]
            Self::Postgis(url) => Ok(Box::new(PostgisLedger::open(url, layer).await?)),
            _ => Err(self.refusal(
                message!("cannot read a ledger from this sink: it has none; hint: use gpkg:FILE or postgres://…"),
            )),
        }
    }

    /// Installs a log of all writes to the features of an existing sink, under this name.
    ///
    /// # Errors
    /// Returns an error if the sink stores no features or cannot be changed.
    pub async fn log_writes(&self, name: &str) -> Result<Box<dyn WriteLog>, Fault> {
        match self {
            #[cfg(feature = "gpkg")]
            Self::GeoPackage(file) => Ok(Box::new(GeoPackageWrites::install(file, name).await?)),
            #[cfg(feature = "postgis")]
            Self::Postgis(url) => Ok(Box::new(PostgisWrites::install(url, name).await?)),
            _ => Err(self.refusal(
                message!("cannot log the writes to this sink: it stores no features; hint: use gpkg:FILE or postgres://…"),
            )),
        }
    }
}

/// Parses the URL of a service. The error does not quote it, because it can contain a secret.
pub(crate) fn service_url(text: &str) -> Result<url::Url, Fault> {
    // The parser takes an empty port, as from a variable that is not set, for the default one.
    let authority = text.split(['/', '?', '#']).nth(2).unwrap_or_default();
    let url = if authority.ends_with(':') {
        Err(url::ParseError::InvalidPort)
    } else {
        text.parse()
    };
    url.map_err(|error| {
        wrong(message!(
            "cannot use the URL of the sink: {error}; hint: give http://HOST:PORT/PATH"
        ))
    })
}

/// Returns the error for a sink that cannot be used.
pub(super) fn wrong(detail: impl ToMessage) -> Fault {
    Fault::configuration(detail).about(Setting::Sink)
}
