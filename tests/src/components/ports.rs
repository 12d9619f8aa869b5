//! Finds loopback ports that a component can keep across restarts.
//!
//! Binding port 0 returns an *ephemeral* port. The kernel also uses that range for the local end of
//! outgoing connections. While a component restarts, such a port may be taken by its own client. On
//! loopback, a client that retries can even connect to itself.
//!
//! Ports therefore come from below the ephemeral range, and each is returned once per process. The
//! search starts at a random port, so that parallel processes rarely choose the same one. If a port
//! is taken nevertheless, the component starts again with other ports.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::sync::{LazyLock, Mutex, PoisonError};

/// Ports below the ephemeral ranges of Linux (from 32,768) and macOS (from 49,152).
const RANGE: Range<u16> = 14_000..32_000;

static HANDED_OUT: LazyLock<Mutex<HashSet<u16>>> = LazyLock::new(Mutex::default);

/// Returns `count` different free ports. Never returns a port twice in a process.
///
/// # Errors
///
/// If fewer than `count` ports are left.
pub fn free(count: usize) -> io::Result<Vec<u16>> {
    let mut handed_out = HANDED_OUT.lock().unwrap_or_else(PoisonError::into_inner);
    let span = u64::from(RANGE.end - RANGE.start);
    let first = RandomState::new().hash_one(std::process::id()) % span;
    let mut found = Vec::with_capacity(count);
    for step in 0..span {
        if found.len() == count {
            break;
        }
        let offset = u16::try_from((first + step) % span).unwrap_or_default();
        let port = RANGE.start + offset;
        if !handed_out.contains(&port) && is_free(port) {
            handed_out.insert(port);
            found.push(port);
        }
    }
    if found.len() < count {
        return Err(io::Error::other(format!(
            "fewer than {count} loopback ports are free"
        )));
    }
    Ok(found)
}

/// Returns whether a port is free on loopback and on the wildcard address.
///
/// A server that listens on the wildcard address also receives loopback connections.
fn is_free(port: u16) -> bool {
    let binds = |address: Ipv4Addr| TcpListener::bind((address, port)).is_ok();
    binds(Ipv4Addr::LOCALHOST) && binds(Ipv4Addr::UNSPECIFIED)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_port_is_given_twice() {
        let mut ports = free(40).unwrap();
        ports.extend(free(40).unwrap());
        let different: HashSet<u16> = ports.iter().copied().collect();
        assert_eq!(different.len(), 80);
        assert!(ports.iter().all(|port| RANGE.contains(port)));
    }

    #[test]
    fn a_port_with_a_listener_is_not_free() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        assert!(!is_free(listener.local_addr().unwrap().port()));
    }
}
