//! Deletes the topics, groups and databases of the tests that have ended.
//!
//! The program under test makes most of them, so no fixture knows their names. But each test holds
//! a lease while it runs. What existed at some moment is left over once all leases of that moment
//! have ended.

use std::{collections::BTreeSet, io};

use crate::{psql, wire};

/// The databases of single tests. The objects of `initdb` have ids below 16384.
const DATABASES: &str = "SELECT quote_ident(datname) FROM pg_database \
    WHERE oid >= 16384 AND datname NOT LIKE 'kept%' AND datname <> 'template_postgis'";

/// The addresses of the servers that have started.
pub(crate) struct Addresses {
    pub(crate) broker: Option<String>,
    pub(crate) postgres: Option<String>,
}

/// What the servers had at one moment, and the leases that may still use it.
pub(crate) struct Leftovers {
    addresses: Addresses,
    topics: Vec<String>,
    groups: Vec<String>,
    databases: Vec<String>,
    leases: BTreeSet<u32>,
}

impl Leftovers {
    /// Asks for the leases last, so that they include each test that has made something listed.
    pub(crate) fn list(
        addresses: Addresses,
        leases: impl FnOnce() -> BTreeSet<u32>,
    ) -> io::Result<Self> {
        let mut topics = Vec::new();
        let mut groups = Vec::new();
        if let Some(broker) = &addresses.broker {
            topics.extend(wire::topics(broker, None)?.into_keys());
            groups = wire::groups(broker)?;
            // A later test can use the default group again.
            groups.retain(|group| group != "geoclaim");
        }
        let mut databases = Vec::new();
        if let Some(url) = &addresses.postgres {
            databases.extend(psql::execute(url, DATABASES)?.lines().map(str::to_owned));
        }
        Ok(Self {
            addresses,
            topics,
            groups,
            databases,
            leases: leases(),
        })
    }

    pub(crate) fn is_in_use(&self, leases: &BTreeSet<u32>) -> bool {
        !self.leases.is_disjoint(leases)
    }

    /// Ignores refusals. A test may have deleted the thing itself, and a group that still counts a
    /// killed member is listed again.
    pub(crate) fn delete(self) {
        if let Some(broker) = &self.addresses.broker {
            let _ = wire::delete_groups(broker, &self.groups);
            // Small requests let the topics of running tests pass in between.
            for topics in self.topics.chunks(10) {
                let _ = wire::delete_topics(broker, topics);
            }
        }
        if let Some(url) = &self.addresses.postgres {
            for database in self.databases {
                let _ = psql::execute(url, &format!("DROP DATABASE {database} (FORCE)"));
            }
        }
    }
}
