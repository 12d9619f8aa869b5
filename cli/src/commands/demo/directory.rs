//! Directory with the results of a demo.

use std::{
    io,
    path::{Path, PathBuf},
};

use geoclaim::{Connection, sink::SinkUrl, topics::LocalDirectory};
use geoclaim_common::{store::is_own_path, stream::FileTopic};

use crate::{failure::Failure, output};

/// Name of the GeoPackage.
pub(super) const GEOPACKAGE: &str = "features.gpkg";

/// Names of the store of the dataset, and of the GeoPackage that pulls from it.
const DATASET: &str = "demo-dataset";
pub(super) const PULLED: &str = "demo-pulled.gpkg";

/// Name of the map.
pub(super) const MAP: &str = "map.html";

/// File that shows that a directory belongs to a demo.
const MARKER: &str = "README.txt";

const EXPLANATION: &str =
    "Results of `geoclaim demo`. The next demo in this directory replaces them.\n
map.html        the features on a map
features.gpkg   the features in the areas of interest, for QGIS
features.topic  the published events
bodies          the store of large features\n
With the sample, demo-dataset has two releases, and demo-pulled.gpkg is their regional copy.
Other commands can read this directory: geoclaim inspect --local DIR\n";

/// Returns whether a demo, or a command that reads its directory, has written this file.
fn is_result(path: &Path) -> bool {
    let name = path
        .file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .into_owned();
    let name = name.trim_end_matches("-wal").trim_end_matches("-shm");
    [MARKER, MAP, GEOPACKAGE, DATASET, PULLED, "bodies"].contains(&name)
        || ["publishers.lock", "features.publishing", "features.reading"].contains(&name)
        || ["features.topic", "features.dead-letters.topic"].contains(&name)
        || name.starts_with("features.") && name.ends_with(".lock")
}

/// Returns a file below `path` that geoclaim has not written to the store at `root`.
fn foreign_in(root: &Path, path: &Path) -> io::Result<Option<PathBuf>> {
    let metadata = path.symlink_metadata()?;
    if !metadata.is_dir() {
        // Locks and the entries of topics have free names, and no content.
        let is_mark = metadata.len() == 0
            && (path.starts_with(root.join("topics")) || path.to_string_lossy().ends_with(".lock"));
        // The file of a topic's writer has a free name too.
        let is_writer = path.starts_with(root.join("topics/state/writers"));
        let is_ours = path == root || is_mark || is_writer || is_own_path(root, path);
        return Ok((!is_ours).then(|| path.to_owned()));
    }
    for entry in std::fs::read_dir(path)? {
        if let Some(foreign) = foreign_in(root, &entry?.path())? {
            return Ok(Some(foreign));
        }
    }
    Ok(None)
}

/// Directory of a demo. It has the layout of `--local`, so other commands can go on from it.
#[derive(Debug)]
pub(super) struct DemoDirectory {
    path: PathBuf,
}

impl DemoDirectory {
    /// Creates the directory. Removes the results of an earlier demo, and nothing else.
    pub(super) fn create(path: &Path) -> Result<Self, Failure> {
        let cannot = |action: &str, error: &io::Error| {
            Failure::misuse(message!("cannot {action} {}: {error}", path.display()))
        };
        std::fs::create_dir_all(path).map_err(|error| cannot("create", &error))?;
        let entries: Vec<PathBuf> = std::fs::read_dir(path)
            .and_then(|entries| {
                entries
                    .map(|entry| entry.map(|entry| entry.path()))
                    .collect()
            })
            .map_err(|error| cannot("read", &error))?;

        let marker = std::fs::read_to_string(path.join(MARKER)).unwrap_or_default();
        let is_ours = marker.lines().next() == EXPLANATION.lines().next();
        let mut foreign = entries
            .iter()
            .find(|entry| !is_ours || !is_result(entry))
            .cloned();
        for entry in &entries {
            if foreign.is_none() {
                foreign = foreign_in(entry, entry).map_err(|error| cannot("read", &error))?;
            }
        }
        if let Some(foreign) = foreign {
            return Err(Failure::misuse(message!(
                "cannot write the results to {}: it has other files, such as {}; hint: name a new directory with --dir",
                path.display(),
                output::printable(&foreign.file_name().unwrap_or_default().to_string_lossy())
            )));
        }

        for entry in &entries {
            let removed = if entry.is_dir() {
                std::fs::remove_dir_all(entry)
            } else {
                std::fs::remove_file(entry)
            };
            removed.map_err(|error| cannot("replace the results in", &error))?;
        }
        std::fs::write(path.join(MARKER), EXPLANATION)
            .map_err(|error| cannot("write to", &error))?;
        Ok(Self {
            path: path.to_owned(),
        })
    }

    /// Returns the connection to the directory. The demo explains its result itself.
    pub(super) fn connection(&self) -> Connection {
        Connection::local(&self.path).on_notice(|_| {})
    }

    /// Returns the connection to the dataset, which has a store of its own.
    pub(super) fn dataset(&self) -> Result<Connection, Failure> {
        let store = std::path::absolute(self.path.join(DATASET)).map_err(|error| {
            Failure::wrong(message!("cannot find {}: {error}", self.path.display()))
        })?;
        Ok(Connection::dataset(store.to_string_lossy(), "countries").on_notice(|_| {}))
    }

    pub(super) fn pulled_copy(&self) -> SinkUrl {
        SinkUrl::GeoPackage(self.path.join(PULLED).to_string_lossy().into())
    }

    pub(super) fn topic(&self) -> Result<FileTopic, Failure> {
        Ok(LocalDirectory::new(&self.path).open(Connection::LOCAL_TOPIC)?)
    }

    pub(super) fn geopackage(&self) -> PathBuf {
        self.path.join(GEOPACKAGE)
    }

    pub(super) fn write_map(&self, html: &str) -> Result<(), Failure> {
        let path = self.path.join(MAP);
        std::fs::write(&path, html)
            .map_err(|error| Failure::wrong(message!("cannot write {}: {error}", path.display())))
    }
}
