//! Why a step of a follower has not succeeded.

use geoclaim_common::Fault;
use tokio_postgres::error::SqlState;

/// Why a step of a follower has not succeeded.
#[derive(Clone, Debug)]
pub enum FollowSetback {
    /// Another session has locked the table. The step can be tried again soon.
    Locked,
    /// The list no longer tells which rows are unchanged, for this reason.
    Outdated(&'static str),
    /// The server is not the one that the list is from, so the same marks can stand for other rows.
    OtherServer,
    /// Anything else. The list stays valid.
    Failed(Fault),
}

impl From<Fault> for FollowSetback {
    fn from(fault: Fault) -> Self {
        if fault.sql_state() == Some(SqlState::LOCK_NOT_AVAILABLE.code()) {
            Self::Locked
        } else {
            Self::Failed(fault)
        }
    }
}
