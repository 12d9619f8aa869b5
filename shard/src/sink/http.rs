//! Options of the sink that posts each change to a service.

use std::{fmt, time::Duration};

/// Options of a sink `http://…` or `https://…`.
///
/// `Debug` prints no header, because one can be a secret.
#[derive(Clone)]
#[non_exhaustive]
pub struct HttpOptions {
    /// Further headers of each request, each as `NAME: VALUE`. Of two with the same name, the later one
    /// counts. Default: none.
    pub headers: Vec<String>,
    /// Time for one request, including its upload. The job then repeats it, so the service must have
    /// finished or abandoned it. Default: 30 s.
    pub timeout: Duration,
}

impl Default for HttpOptions {
    fn default() -> Self {
        Self {
            headers: Vec::new(),
            timeout: Duration::from_secs(30),
        }
    }
}

impl fmt::Debug for HttpOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HttpOptions")
    }
}
