//! Options of the sink that posts each change to a service.

use std::{fmt, path::PathBuf, time::Duration};

/// Options of a sink `http://…` or `https://…`.
///
/// `Debug` prints no header, because one can be a secret.
#[derive(Clone)]
#[non_exhaustive]
pub struct HttpOptions {
    /// Further headers of each request, each as `NAME: VALUE`. Of two with the same name, the later one
    /// counts. Default: none.
    pub headers: Vec<String>,
    /// File with further headers, one on each line, which [`headers`](Self::headers) overrule. A job without
    /// an end reads it again after a refusal, so a token in it can be replaced. Default: none.
    pub header_file: Option<PathBuf>,
    /// Time for one request, including its upload. The service must have finished or abandoned it by
    /// then. After 502, 504 or a broken connection, the next change of the feature waits that long, and so
    /// does a stop of the job. Default: 30 s.
    pub timeout: Duration,
}

impl Default for HttpOptions {
    fn default() -> Self {
        Self {
            headers: Vec::new(),
            header_file: None,
            timeout: Duration::from_secs(30),
        }
    }
}

impl fmt::Debug for HttpOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HttpOptions")
    }
}
