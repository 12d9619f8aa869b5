//! Runs SQL with `psql`, which is independent of this project's code.

use std::{
    cell::Cell,
    io::{self, BufRead as _, BufReader, Write as _},
    process::{Child, Command, Stdio},
};

/// Line that a session prints after the rows of each query.
const END: &str = "end-of-the-rows";

thread_local! {
    /// A new connection takes a hundred times as long as a short query.
    static KEPT: Cell<Option<PsqlSession>> = const { Cell::new(None) };
}

/// Runs statements on a connection of their own, and returns their rows.
pub(super) fn execute(url: &str, sql: &str) -> io::Result<String> {
    // The statements can drop the database, or change the settings of new sessions.
    KEPT.set(None);
    let output = command(url).args(["-c", sql]).output()?;
    if !output.status.success() {
        return Err(io::Error::other(String::from_utf8_lossy(&output.stderr)));
    }
    let rows = String::from_utf8_lossy(&output.stdout);
    Ok(rows.trim_end().to_owned())
}

/// Runs one `SELECT`, and keeps the connection for the next one of this thread.
pub(super) fn select(url: &str, sql: &str) -> io::Result<String> {
    let mut session = match KEPT.take() {
        Some(session) if session.url == url => session,
        _ => PsqlSession::open(url)?,
    };
    let rows = session.select(sql)?;
    KEPT.set(Some(session));
    Ok(rows)
}

fn command(url: &str) -> Command {
    let mut psql = Command::new("psql");
    psql.args(["-XqAt", "-v", "ON_ERROR_STOP=1", "-d", url]);
    psql
}

/// A `psql` that reads queries from a pipe. It ends at its first error.
struct PsqlSession {
    url: String,
    psql: Child,
}

impl PsqlSession {
    fn open(url: &str) -> io::Result<Self> {
        // Standard error is only read at the end, so notices must not fill its pipe.
        let psql = command(url)
            .args(["-c", "SET client_min_messages = error", "-f", "-"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()?;
        let url = url.to_owned();
        Ok(Self { url, psql })
    }

    fn select(&mut self, sql: &str) -> io::Result<String> {
        // In a variable, an unclosed quote or bracket is an error, and `psql` does not wait for its end.
        let quoted = sql
            .replace('\\', "\\\\")
            .replace('\'', "''")
            .replace('\n', "\\n");
        let input = self.psql.stdin.as_mut().expect("a pipe");
        writeln!(
            input,
            "\\set query '{quoted}'\nSELECT :'query' \\gexec\n\\echo {END}"
        )?;
        let mut output = BufReader::new(self.psql.stdout.as_mut().expect("a pipe"));
        let mut text = String::new();
        while output.read_line(&mut text)? > 0 {
            if let Some(rows) = text.trim_end().strip_suffix(END) {
                return Ok(rows.trim_end().to_owned());
            }
        }
        let error = io::read_to_string(self.psql.stderr.as_mut().expect("a pipe"))?;
        Err(io::Error::other(error))
    }
}

impl Drop for PsqlSession {
    fn drop(&mut self) {
        // Waiting closes the input, at which `psql` ends.
        let _ = self.psql.wait();
    }
}
