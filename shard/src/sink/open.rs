//! Opens the sink that a URL names.

// Each sink uses another part of the options, and not every sink is compiled in.
#![cfg_attr(
    not(all(
        feature = "gpkg",
        feature = "http",
        feature = "kafka",
        feature = "objects",
        feature = "postgis"
    )),
    allow(dead_code, unused_variables)
)]

use std::sync::Arc;

use geoclaim_common::{Fault, Message};
#[cfg(feature = "gpkg")]
use geoclaim_consumer::sink::gpkg::GeoPackageSink;
#[cfg(feature = "postgis")]
use geoclaim_consumer::sink::postgis::PostgisSink;
use geoclaim_consumer::sink::{DEFAULT_LAYER, LineForm, LineSink, OnLeft, Sink};

use super::{SinkContext, SinkUrl};
use crate::notice::{NoticeList, log};

/// Options of the sinks. Those that the caller has not set are `None`.
#[derive(Clone, Debug, Default)]
pub(crate) struct SinkOptions {
    pub(crate) on_left: OnLeft,
    /// Layer of a GeoPackage, or `[SCHEMA.]TABLE` of PostGIS, if the caller has named one.
    pub(crate) layer: Option<String>,
    /// Whether a GeoPackage or PostGIS is only compared, and must stay as it is.
    pub(crate) is_read_only: bool,
    /// Whether a sink that writes GeoJSON leaves the coordinates as they were published.
    pub(crate) keeps_crs: bool,
    pub(crate) http: Option<super::HttpOptions>,
    #[cfg(feature = "objects")]
    pub(crate) copies: Option<super::CopyOptions>,
    #[cfg(feature = "kafka")]
    pub(crate) output: Option<super::OutputOptions>,
}

impl SinkOptions {
    #[cfg(feature = "objects")]
    pub(crate) fn copies(&self) -> super::CopyOptions {
        self.copies.clone().unwrap_or_default()
    }

    #[cfg(feature = "kafka")]
    pub(crate) fn output(&self) -> super::OutputOptions {
        self.output.clone().unwrap_or_default()
    }

    pub(crate) fn line_form(&self, context: &SinkContext<'_>) -> LineForm {
        LineForm {
            keeps_crs: self.keeps_crs,
            spool: context.spool.clone(),
        }
    }
}

/// Opens a sink from its [URL](SinkUrl), and creates it if it does not exist. `consumer` is the name
/// under which a ledger records the events.
///
/// `Connection::consume` takes the URL itself. Only it can open `kafka:TOPIC`, because that sink
/// commits the offsets of its consumer, and `http://…`, which needs an ordered job.
///
/// # Errors
/// [`FaultKind::Configuration`](crate::FaultKind::Configuration) if the URL is wrong or needs a
/// missing Cargo feature, and the errors of the sink.
pub async fn open(url: impl Into<SinkUrl>, consumer: &str) -> Result<Arc<dyn Sink>, Fault> {
    let context = SinkContext {
        notices: NoticeList::new(Arc::new(log)),
        ..SinkContext::quiet(consumer)
    };
    url.into().open(&SinkOptions::default(), context).await
}

impl SinkUrl {
    /// Checks that the sink has the layer, or else no layer of geoclaim. Changes nothing.
    #[cfg_attr(not(feature = "postgis"), allow(clippy::unused_async))]
    pub(crate) async fn check_layer(&self, options: &SinkOptions) -> Result<(), Fault> {
        let layer = options.layer.as_deref().unwrap_or(DEFAULT_LAYER);
        match self {
            #[cfg(feature = "gpkg")]
            Self::GeoPackage(file) if std::path::Path::new(file).exists() => {
                check_file(file.as_ref())?;
                GeoPackageSink::check_layer(file.as_ref(), layer)
            }
            #[cfg(feature = "postgis")]
            Self::Postgis(url) => PostgisSink::check_layer(url, layer).await,
            _ => Ok(()),
        }
    }

    /// Returns the layers that consumers have created; with `only`, just that one. Changes nothing.
    #[cfg_attr(not(feature = "postgis"), allow(clippy::unused_async))]
    pub(crate) async fn consumed_layers(&self, only: Option<&str>) -> Result<Vec<String>, Fault> {
        match self {
            #[cfg(feature = "gpkg")]
            Self::GeoPackage(file) if std::path::Path::new(file).exists() => {
                check_file(file.as_ref())?;
                GeoPackageSink::layers(file.as_ref(), only)
            }
            #[cfg(feature = "postgis")]
            Self::Postgis(url) => PostgisSink::layers(url, only).await,
            _ => Ok(Vec::new()),
        }
    }

    /// Opens the sink.
    pub(crate) async fn open(
        &self,
        options: &SinkOptions,
        context: SinkContext<'_>,
    ) -> Result<Arc<dyn Sink>, Fault> {
        let layer = options.layer.as_deref().unwrap_or(DEFAULT_LAYER);

        Ok(match self {
            #[cfg(feature = "gpkg")]
            Self::GeoPackage(file) => {
                check_file(file.as_ref())?;
                let sink = if options.is_read_only {
                    GeoPackageSink::open_to_read(file.as_ref(), layer, context.consumer)?
                } else if context.is_shared {
                    GeoPackageSink::open_shared(
                        file.as_ref(),
                        layer,
                        context.consumer.into(),
                        &context.spool,
                    )
                    .await?
                } else {
                    GeoPackageSink::open_layer(
                        file.as_ref(),
                        layer,
                        context.consumer.into(),
                        &context.spool,
                    )?
                };
                Arc::new(sink.on_left(options.on_left).spool(context.spool))
            }
            #[cfg(feature = "postgis")]
            Self::Postgis(url) => {
                let sink = if options.is_read_only {
                    PostgisSink::open_to_read(url, layer, context.consumer).await?
                } else if context.is_shared {
                    PostgisSink::open_shared(url, layer, context.consumer).await?
                } else {
                    PostgisSink::open_layer(url, layer, context.consumer).await?
                };
                Arc::new(sink.on_left(options.on_left).spool(context.spool))
            }
            #[cfg(feature = "objects")]
            Self::Objects(url) => Arc::new(options.copies().open(url, context).await?),
            #[cfg(feature = "kafka")]
            Self::Topic(topic) => {
                let form = options.line_form(&context);
                Arc::new(options.output().open(topic, form, context).await?)
            }
            Self::StandardOutput => Arc::new(LineSink::stdout().form(options.line_form(&context))),
            _ => {
                return Err(self.refusal(message!(
                    "cannot open the sink: it needs a job; hint: use `Connection::consume`"
                )));
            }
        })
    }
}

/// Checks that a GeoPackage can be opened or created.
#[cfg(feature = "gpkg")]
fn check_file(path: &std::path::Path) -> Result<(), Fault> {
    use std::io::Read as _;

    const SQLITE: &[u8] = b"SQLite format 3\0";

    let cannot = |why: Message| {
        Err(super::url::wrong(message!(
            "cannot open {}: {why}",
            path.display()
        )))
    };

    let directory = path
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty());
    if directory.is_some_and(|directory| !directory.is_dir()) {
        return cannot(message!("its directory does not exist; hint: create it"));
    }
    // A file with a log is a database, and its start can still be in the log.
    if geoclaim_common::sqlite::log_of(path).exists() {
        return Ok(());
    }

    let mut start = Vec::new();

    let is_read = path.is_file()
        && geoclaim_common::platform::peek(path, |file| {
            file.take(SQLITE.len() as u64).read_to_end(&mut start)
        })
        .is_ok();
    // A new database is empty at first.
    if is_read && !start.is_empty() && start != SQLITE {
        return cannot(message!(
            "it is not a GeoPackage; hint: choose another name"
        ));
    }
    Ok(())
}
