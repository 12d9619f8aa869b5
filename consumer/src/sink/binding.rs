//! Binding of a replica to a dataset and a fencing token.

use geoclaim_common::{Fault, FaultKind};

/// Arguments of [`Replica::bind`](super::Replica::bind).
#[derive(Clone, Copy, Debug)]
pub(super) struct Binding {
    pub(super) dataset: i64,
    pub(super) token: i64,
}

/// Returns the error for a write whose token is not the stored one.
pub(super) fn fenced() -> Fault {
    let detail =
        "cannot write to the sink: another consumer has begun to load it, or it was restored";
    Fault::new(FaultKind::Fenced, detail)
}
