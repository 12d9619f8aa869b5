//! Finds the servers that all processes of a test run share.
//!
//! `tests/run` starts `tests/examples/services`, and names its port in [`SERVERS_VARIABLE`]. A client
//! sends the name of a server as one line. The answer has a line `NAME=VALUE` for each environment
//! variable of that server, and then `ready`. Any other answer says why the server is unavailable.
//!
//! The open connection is the client's lease: until it closes, the topics, groups and databases
//! that the client has made stay.

use std::{
    env,
    io::{self, Write as _},
    mem,
    net::TcpStream,
};

use super::Unavailable;

/// Environment variable with the loopback port of the process that starts the shared servers.
pub(super) const SERVERS_VARIABLE: &str = "TEST_SERVERS_PORT";

/// Returns a variable of a shared server once it runs, or `None` outside `tests/run`.
pub(super) fn variable_of(server: &str, name: &str) -> Result<Option<String>, Unavailable> {
    let Ok(port) = env::var(SERVERS_VARIABLE) else {
        return Ok(None);
    };
    let answer = ask(&port, server).map_err(|error| Unavailable::because(server, &error))?;
    let mut lines = answer.lines();
    match lines.find_map(|line| line.strip_prefix(name)?.strip_prefix('=')) {
        Some(value) => Ok(Some(value.to_owned())),
        None => Err(Unavailable(answer)),
    }
}

fn ask(port: &str, server: &str) -> io::Result<String> {
    let mut connection = TcpStream::connect(format!("127.0.0.1:{port}"))?;
    writeln!(connection, "{server}")?;
    let answer = io::read_to_string(&connection);
    // The lease lasts as long as this process, which runs one test.
    mem::forget(connection);
    answer
}
