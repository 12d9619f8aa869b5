//! The headers that a user adds to the requests to a service. No error quotes one, because it can be a secret.

use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};

use crate::Fault;

/// Headers from a file, which can change, and others that overrule them.
pub struct UserHeaders {
    file: Option<PathBuf>,
    lines: Vec<String>,
    current: Mutex<HeaderMap>,
}

impl UserHeaders {
    /// Reads the file. Each header is a line `NAME: VALUE`, and replaces an earlier one of its name.
    ///
    /// # Errors
    /// [`FaultKind::Configuration`](crate::FaultKind::Configuration) for a wrong header or an unreadable file.
    pub fn read(file: Option<PathBuf>, lines: Vec<String>) -> Result<Self, Fault> {
        Ok(Self {
            current: Mutex::new(parse_all(file.as_deref(), &lines)?),
            file,
            lines,
        })
    }

    pub(super) fn current(&self) -> HeaderMap {
        self.current.lock().clone()
    }

    /// Reads the file again. After an error, the headers stay as they are.
    pub(super) fn reload(&self) -> Result<(), Fault> {
        // A pipe has its lines only once.
        if self.file.as_deref().is_some_and(Path::is_file) {
            *self.current.lock() = parse_all(self.file.as_deref(), &self.lines)?;
        }
        Ok(())
    }
}

/// Parses the headers in a file, and then those in `lines`. Of two with one name, the last counts.
fn parse_all(file: Option<&Path>, lines: &[String]) -> Result<HeaderMap, Fault> {
    let file_text = match file {
        Some(file) => std::fs::read_to_string(file).map_err(|error| {
            Fault::configuration(message!(
                "cannot read the file of headers {}: {error}",
                file.display()
            ))
        })?,
        None => String::new(),
    };

    // Editors on Windows begin a file with a byte order mark.
    file_text
        .trim_start_matches('\u{feff}')
        .lines()
        .filter(|line| !line.trim().is_empty())
        .chain(lines.iter().map(String::as_str))
        .try_fold(HeaderMap::new(), |mut headers, line| {
            let (name, value) = parse_header(line)?;
            headers.insert(name, value);
            Ok(headers)
        })
}

/// Parses `NAME: VALUE`, and marks the value as a secret. Refuses the headers that describe the
/// event or its body, except `Content-Type`.
fn parse_header(line: &str) -> Result<(HeaderName, HeaderValue), Fault> {
    // A line without a colon gets an empty name, which is refused below.
    let (name, value) = line.split_once(':').unwrap_or_default();
    let (Ok(name), Ok(mut value)) = (
        HeaderName::try_from(name.trim()),
        HeaderValue::try_from(value.trim()),
    ) else {
        return Err(Fault::configuration(message!(
            "cannot use a header of the sink: it is invalid, and not shown because it can be a secret; hint: write each as NAME: VALUE, on one line"
        )));
    };

    let is_reserved = ["ce-", "content-", "transfer-encoding"]
        .iter()
        .any(|start| name.as_str().starts_with(start));
    if is_reserved && name != CONTENT_TYPE {
        return Err(Fault::configuration(message!(
            "cannot use the header {name}: it describes the event or its body; hint: remove it"
        )));
    }
    value.set_sensitive(true);
    Ok((name, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_keeps_its_colons_and_is_hidden() {
        let (name, value) = parse_header(" X-Key : a:b \r").unwrap();
        assert_eq!(name, "x-key");
        assert_eq!(value, "a:b");
        assert!(value.is_sensitive());
    }

    #[test]
    fn a_reload_takes_only_a_valid_file_and_keeps_the_lines_that_overrule_it() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("headers");
        std::fs::write(&file, "A: old\nB: old\nC: old").unwrap();
        let headers = UserHeaders::read(Some(file.clone()), vec!["B: line".into()]).unwrap();

        std::fs::write(&file, "A: new\n\nB: new").unwrap();
        headers.reload().unwrap();
        let reloaded = headers.current();
        assert_eq!(reloaded.len(), 2);
        assert_eq!([&reloaded["a"], &reloaded["b"]], ["new", "line"]);

        std::fs::write(&file, "A").unwrap();
        headers.reload().unwrap_err();
        std::fs::remove_file(&file).unwrap();
        headers.reload().unwrap();
        assert_eq!(headers.current(), reloaded);
    }
}
