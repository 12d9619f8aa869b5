//! What an operator or an accident does to the directory and the store of a site.

use std::{collections::BTreeMap, fs, path::PathBuf};

use geoclaim::Connection;

use super::{
    files_below,
    site::{Site, wait_until},
};

/// Content of the files of a directory, by their paths in it.
pub type DirectoryArchive = BTreeMap<PathBuf, Vec<u8>>;

impl Site {
    /// Returns a local site whose topic and store are in a subfolder, apart from the copy.
    pub fn local_in(name: &str) -> Self {
        let mut site = Self::local();
        site.use_directory(name);
        site
    }

    fn use_directory(&mut self, name: &str) {
        self.directory = self.path(name);
        self.data = Connection::local(&self.directory);
        let path = self.directory.display().to_string();
        self.env = vec![("GEOCLAIM_LOCAL".into(), path)];
    }

    /// Waits for the threads that outlive their job for a moment, as no process outlives its end.
    pub fn wait_for_threads(&self) {
        let folder = self.path("").canonicalize().unwrap();
        wait_until("all files are closed", || {
            let open = fs::read_dir("/proc/self/fd").unwrap().flatten();
            let mut files = open.filter_map(|link| link.path().read_link().ok());
            !files.any(|file| file.starts_with(&folder))
        });
    }

    pub fn move_directory(&mut self, name: &str) {
        self.wait_for_threads();
        fs::rename(&self.directory, self.path(name)).unwrap();
        self.use_directory(name);
    }

    pub fn remove_directory(&self) {
        self.wait_for_threads();
        fs::remove_dir_all(&self.directory).unwrap();
    }

    pub fn archive(&self) -> DirectoryArchive {
        self.wait_for_threads();
        let read = |file: PathBuf| {
            let name = file.strip_prefix(&self.directory).unwrap();
            (name.to_owned(), fs::read(&file).unwrap())
        };
        files_below(&self.directory).into_iter().map(read).collect()
    }

    /// Writes the files of an archive and leaves all others, as `tar xf` does.
    pub fn unpack(&self, archive: &DirectoryArchive) {
        self.wait_for_threads();
        for (name, content) in archive {
            let file = self.directory.join(name);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            let _ = fs::remove_file(&file);
            fs::write(file, content).unwrap();
        }
    }

    /// Deletes all bodies and snapshots.
    pub fn empty_store(&self) {
        let store = self.directory.join("bodies");
        fs::remove_dir_all(&store).unwrap();
        fs::create_dir(store).unwrap();
    }

    /// Returns the URL of an empty store, such as a mistyped prefix gives.
    pub fn other_store(&self, name: &str) -> String {
        fs::create_dir_all(self.path(name)).unwrap();
        format!("file://{}", self.path(name).display())
    }
}
