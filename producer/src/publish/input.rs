//! Reads the sources of a publisher on a separate thread. Before it passes on a body, the thread
//! waits until the memory budget has room for it.

use std::{
    fs::File,
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    path::Path,
    sync::Arc,
};

use bytes::Bytes;
use geoclaim_common::{Budget, budget::Reservation};
use geoclaim_geometry::Bbox;
use tokio::{runtime::Handle, sync::mpsc};

use super::decompress::decompressed;
#[cfg(feature = "parquet")]
use crate::parquet::{ParquetFeatures, remote_files};
use crate::read::{RawBody, ReadOptions, ReadProblem, Reader, file_start};

type OpenedSource = io::Result<Box<dyn io::Read + Send>>;

/// Input of a publisher. It is opened only when its turn comes. It can be compressed with gzip or
/// zstd.
pub struct Source {
    name: String,
    open: Box<dyn FnOnce() -> OpenedSource + Send>,
}

impl Source {
    /// Creates a source from a file: GeoJSON, or with the feature `parquet`, GeoParquet.
    pub fn file(path: impl AsRef<Path>) -> Self {
        let path = path.as_ref().to_owned();
        if file_start(&path).is_some_and(|start| start.starts_with(b"PAR1")) {
            return Self::parquet(path, None);
        }
        Self {
            name: path.display().to_string(),
            open: Box::new(move || decompressed(File::open(path)?)),
        }
    }

    /// Creates a source from a GeoParquet file. With a box, it has only the features in that box.
    /// Without the feature `parquet`, it cannot be opened.
    pub fn parquet(path: impl AsRef<Path>, within: Option<Bbox>) -> Self {
        let path = path.as_ref().to_owned();
        let name = path.display().to_string();
        #[cfg(feature = "parquet")]
        return Self::new(name, move || {
            ParquetFeatures::open(File::open(path)?, within).map_err(io::Error::other)
        });
        #[cfg(not(feature = "parquet"))]
        Self::new(name, move || {
            let _ = within;
            let why = "it is a Parquet file; build geoclaim with the feature parquet";
            Err::<File, _>(io::Error::other(
                geoclaim_common::Setting::CargoFeatures.after(why),
            ))
        })
    }

    /// Returns a source for each GeoParquet file whose URL matches a pattern, such as
    /// `s3://bucket/release/*.parquet`. With a box, they have only the features in that box.
    ///
    /// # Errors
    /// Returns the errors of the store, and an error if no file matches.
    #[cfg(feature = "parquet")]
    pub async fn remote_parquet(
        pattern: &str,
        within: Option<Bbox>,
    ) -> Result<Vec<Self>, geoclaim_common::Fault> {
        let sources = remote_files(pattern).await?.into_iter().map(|file| {
            Self::new(file.name().to_owned(), move || {
                ParquetFeatures::open(file, within).map_err(io::Error::other)
            })
        });
        Ok(sources.collect())
    }

    /// Creates a source from a function that opens it.
    pub fn new<R: io::Read + Send + 'static>(
        name: impl Into<String>,
        open: impl FnOnce() -> io::Result<R> + Send + 'static,
    ) -> Self {
        Self {
            name: name.into(),
            open: Box::new(move || Ok(Box::new(open()?))),
        }
    }

    /// Creates a source from standard input.
    pub fn stdin() -> Self {
        Self {
            name: "-".to_owned(),
            open: Box::new(|| decompressed(io::stdin())),
        }
    }

    /// Creates a source from bytes in memory.
    pub fn bytes(name: impl Into<String>, bytes: impl Into<Bytes>) -> Self {
        let bytes: Bytes = bytes.into();
        Self {
            name: name.into(),
            open: Box::new(move || decompressed(io::Cursor::new(bytes))),
        }
    }

    /// Returns the name that messages use for the source.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Opens the source for reading.
    ///
    /// # Errors
    /// Returns an error if the source cannot be opened.
    pub fn open(self) -> OpenedSource {
        (self.open)()
    }
}

impl std::fmt::Debug for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Source({})", self.name)
    }
}

/// Body with its share of the memory budget, or a problem.
#[derive(Debug)]
pub(super) struct InputItem {
    pub(super) source: Arc<str>,
    pub(super) item: Result<(RawBody, Reservation), ReadProblem>,
}

/// Reads all sources in order, on a separate thread. Takes the next source only when the last one
/// is read.
pub(super) fn read_all(
    sources: impl Iterator<Item = Source> + Send + 'static,
    options: ReadOptions,
    budget: Budget,
) -> mpsc::Receiver<InputItem> {
    let (sender, receiver) = mpsc::channel(4 * super::measure::BATCH);
    let spool = options.spool.clone();
    let spool_budget = Budget::new(spool.max_bytes);
    let runtime = Handle::current();
    tokio::task::spawn_blocking(move || {
        for source in sources {
            let name: Arc<str> = source.name().into();
            let items = match source.open() {
                Ok(opened) => boxed(Reader::new(opened, options.clone())),
                Err(error) => {
                    let problem = format!("cannot open the source: {error}");
                    let problem = ReadProblem::new(Default::default(), problem);
                    boxed(std::iter::once(Err(problem)))
                }
            };
            for item in UntilPanic(Some(items)) {
                let item = match item {
                    Ok(raw) => {
                        let length = raw.bytes.len() as u64;
                        // A spooled body is in a file, so it does not count as memory.
                        let budget = if spool.takes(length) {
                            &spool_budget
                        } else {
                            &budget
                        };
                        let share = runtime.block_on(async {
                            // Otherwise each acknowledgement would wake this thread.
                            if budget.free_bytes() < length {
                                drop(budget.take(budget.all_bytes() / 16).await);
                            }
                            budget.take(length).await
                        });
                        Ok((raw, share))
                    }
                    Err(problem) => Err(problem),
                };
                if sender
                    .blocking_send(InputItem {
                        source: Arc::clone(&name),
                        item,
                    })
                    .is_err()
                {
                    return;
                }
            }
        }
    });
    receiver
}

/// Items of a source. A panic in a library that reads a file becomes a problem, and not the end of
/// the source.
struct UntilPanic(Option<InputItems>);

impl Iterator for UntilPanic {
    type Item = Result<RawBody, ReadProblem>;

    fn next(&mut self) -> Option<Self::Item> {
        let items = self.0.as_mut()?;
        match catch_unwind(AssertUnwindSafe(|| items.next())) {
            Ok(item) => item,
            Err(_) => {
                self.0 = None;
                Some(Err(ReadProblem::new(
                    Default::default(),
                    "cannot read the rest of the source: a value is out of range; convert the file",
                )))
            }
        }
    }
}

type InputItems = Box<dyn Iterator<Item = Result<RawBody, ReadProblem>>>;

fn boxed(items: impl Iterator<Item = Result<RawBody, ReadProblem>> + 'static) -> InputItems {
    Box::new(items)
}
