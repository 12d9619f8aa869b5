//! What a missing file means to a reader, whose source can be a mirror that has got the pointer first.

use geoclaim_common::{Fault, FaultKind, store::layout::RELEASES};

/// Words of the error for a feature whose body the store lacks.
pub(crate) const MISSING_BODY: &str = "cannot find the body";

/// Makes the fault for a missing file of a release a passing one. A reader cannot tell whether the file is lost or on
/// its way. For the publisher and for a check, the file stays damage.
pub(crate) fn awaiting_mirror(fault: Fault) -> Fault {
    let text = &fault.detail;
    let lacks_file = text.contains(&format!(" {RELEASES}/")) && text.contains(": it is missing;");
    if fault.kind != FaultKind::Corrupt || !(lacks_file || text.contains(MISSING_BODY)) {
        return fault;
    }
    let advice = "; if the source is a mirror that is being updated, try again later; ";
    Fault::unavailable(text.replacen("; ", advice, 1))
}
