//! Runs `ogr2ogr`, and passes on its features as lines. Its failure is an error of the input.

use std::{
    fs::File,
    io::{self, BufRead as _, BufReader, Read},
    os::unix::fs::FileExt as _,
    process::{Child, ChildStdout, Command, Stdio},
};

use geoclaim_geometry::geojson::member;

use super::{failure, not_started};
use crate::read::{InputNotes, NO_FEATURES, NoteKind};

/// Parts of warnings that do not concern the data.
const HARMLESS: [&str; 3] = [
    "layer creation option",
    "user_version",
    "successfully parsed",
];

/// Lines of GeoJSON from a running `ogr2ogr`. Dropping them stops it.
pub(super) struct Conversion {
    child: Child,
    output: BufReader<ChildStdout>,
    /// Standard error. A pipe could fill and block the program.
    messages: File,
    /// What that file had at the last look.
    said: Vec<u8>,
    notes: InputNotes,
    has_id_column: bool,
    expected: Option<u64>,
    features: u64,
    has_ended: bool,
    line: io::Cursor<Vec<u8>>,
}

impl Conversion {
    /// Starts the command. With `has_id_column`, the property `id` becomes the id of a feature.
    pub(super) fn start(
        mut command: Command,
        expected: Option<u64>,
        has_id_column: bool,
        notes: InputNotes,
    ) -> Result<Self, String> {
        let start = || {
            let messages = tempfile::tempfile()?;
            let mut child = command
                .stdout(Stdio::piped())
                .stderr(messages.try_clone()?)
                .spawn()?;
            let output = child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
            Ok(Self {
                child,
                output: BufReader::with_capacity(256 << 10, output),
                messages,
                said: Vec::new(),
                notes,
                has_id_column,
                expected,
                features: 0,
                has_ended: false,
                line: io::Cursor::default(),
            })
        };
        start().map_err(|error| not_started("ogr2ogr", &error))
    }

    /// Returns the next feature; nothing at the end. GDAL writes each on a line of its own.
    fn next_line(&mut self) -> io::Result<Vec<u8>> {
        let mut line = Vec::new();
        while !self.has_ended {
            line.clear();
            let is_end = self.output.read_until(b'\n', &mut line)? == 0;
            // After an error, GDAL goes on with features that lack their geometry or properties.
            if is_end || self.has_new_error()? {
                if !is_end {
                    self.child.kill()?;
                }
                self.has_ended = true;
                return self.end();
            }
            let text = line.trim_ascii_end();
            if text.starts_with(b"{") && text.len() > 1 {
                self.features += 1;
                let mut feature = shortened(text.strip_suffix(b",").unwrap_or(text));
                if self.has_id_column {
                    copy_id(&mut feature);
                }
                feature.push(b'\n');
                return Ok(feature);
            }
        }
        Ok(Vec::new())
    }

    /// Reads the new messages, and returns whether one is an error. GDAL writes it before the feature.
    fn has_new_error(&mut self) -> io::Result<bool> {
        const ERROR: &[u8] = b"\nERROR";
        let known = self.said.len();
        self.said
            .resize(self.messages.metadata()?.len() as usize, 0);
        self.messages
            .read_exact_at(&mut self.said[known..], known as u64)?;
        let mut new = self.said[known.saturating_sub(ERROR.len())..].windows(ERROR.len());
        Ok(self.said.starts_with(&ERROR[1..]) || new.any(|it| it == ERROR))
    }

    /// Checks that the program has written all features.
    fn end(&mut self) -> io::Result<Vec<u8>> {
        let status = self.child.wait()?;
        self.has_new_error()?;
        let messages = String::from_utf8_lossy(&self.said);
        if let Some(cause) = failure(&messages, status) {
            return Err(io::Error::other(cause));
        }
        let warnings = messages.lines().filter(|line| line.starts_with("Warning"));
        for warning in warnings.filter(|line| !HARMLESS.iter().any(|it| line.contains(it))) {
            let words = warning.split_once(": ").map_or(warning, |(_, words)| words);
            self.notes.add(NoteKind::Converter, words);
        }
        match (self.features, self.expected) {
            (features, Some(expected)) if features < expected => Err(io::Error::other(format!(
                "GDAL has converted {features} of {expected} features; write the file again with ogr2ogr, and check it"
            ))),
            (0, _) => Ok(NO_FEATURES.into()),
            _ => Ok(Vec::new()),
        }
    }
}

impl Read for Conversion {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.line.position() == self.line.get_ref().len() as u64 {
            self.line = io::Cursor::new(self.next_line()?);
        }
        self.line.read(buffer)
    }
}

impl Drop for Conversion {
    fn drop(&mut self) {
        // The program may have ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Removes the spaces of JSON, and the digits that a double does not need. Different versions of
/// GDAL then give the same bytes.
fn shortened(json: &[u8]) -> Vec<u8> {
    let mut short = Vec::with_capacity(json.len());
    let mut rest = json;
    while let Some(first) = rest.first() {
        let length = match first {
            b'"' => {
                let mut is_escaped = true;
                let is_end = |byte: &u8| {
                    let was_escaped = std::mem::take(&mut is_escaped);
                    is_escaped = !was_escaped && *byte == b'\\';
                    !was_escaped && *byte == b'"'
                };
                rest.iter()
                    .position(is_end)
                    .map_or(rest.len(), |end| end + 1)
            }
            b'0'..=b'9' => {
                let is_of_number =
                    |byte: &&u8| matches!(byte, b'0'..=b'9' | b'.' | b'e' | b'E' | b'+' | b'-');
                rest.iter().take_while(is_of_number).count()
            }
            _ => 1,
        };
        let token;
        (token, rest) = rest.split_at(length);
        let is_real = first.is_ascii_digit() && !token.iter().all(u8::is_ascii_digit);
        let real = is_real.then(|| str::from_utf8(token).ok()?.parse::<f64>().ok());
        match real.flatten() {
            // Writing to memory cannot fail.
            Some(real) => drop(serde_json::to_writer(&mut short, &real)),
            None if token == b" " => {}
            None => short.extend(token),
        }
    }
    short
}

/// Adds the member `id` to a feature, with the value of its property `id`.
fn copy_id(feature: &mut Vec<u8>) {
    const START: &[u8] = br#"{"type":"Feature","#;
    // The search needs valid JSON, and a property can be NaN.
    let mended = geoclaim_geometry::geojson::Mending::of(feature).apply(feature);
    let text = mended.as_deref().unwrap_or(feature);
    let id = member(text, 0..text.len(), "properties").and_then(|all| member(text, all, "id"));
    let has_id = member(text, 0..text.len(), "id").is_some();
    if let Some(id) = id.filter(|_| text.starts_with(START) && !has_id) {
        let added = [b"\"id\":", &text[id], b","].concat();
        feature.splice(START.len()..START.len(), added);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_shortened_and_texts_are_not() {
        let json = br#"{ "a \" 1.50\\": [ -47.399999999999998579, 1.0, 9.9999999999999994515e-21, 4611686018427387905, NaN ] }"#;
        let short = r#"{"a \" 1.50\\":[-47.4,1.0,1e-20,4611686018427387905,NaN]}"#;
        assert_eq!(String::from_utf8(shortened(json)).unwrap(), short);
    }
}
