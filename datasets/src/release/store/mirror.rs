//! What a missing file means to a reader, whose source can be a mirror that has got the pointer first.

use geoclaim_common::{Fault, FaultKind, message::blank_quoted, store::layout::RELEASES};
use geoclaim_shard::plumbing::MISSING_FILE;

/// Words of the error for a feature whose body the store lacks.
pub(crate) const MISSING_BODY: &str = "cannot find the body";

/// Makes the fault for a missing file of a release a transient one. A reader cannot tell whether the file is lost or on
/// its way. For the publisher and for a check, the file stays damage.
pub(crate) fn awaiting_mirror(fault: Fault) -> Fault {
    // Publishers and readers share the code that finds the lack, and only the text of its fault
    // tells that from other damage. Feature ids and table names are in quotes.
    let text = blank_quoted(&fault.detail);
    let lacks_file = text.contains(&format!(" {RELEASES}/")) && text.contains(MISSING_FILE);
    if fault.kind != FaultKind::Corrupt || !(lacks_file || text.contains(MISSING_BODY)) {
        return fault;
    }
    let (cause, advice) = fault.detail.split_at(text.find("; ").unwrap_or(text.len()));
    Fault::unavailable(format!(
        "{cause}; hint: if the source is a mirror that is being updated, try again later{advice}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_feature_id_does_not_turn_damage_into_a_missing_file() {
        let kind = |id: &str, cause: &str| {
            let detail = format!("cannot read the feature {id:?}: {cause}; hint: restore the file");
            awaiting_mirror(Fault::new(FaultKind::Corrupt, detail)).kind
        };
        for id in [MISSING_BODY, &format!(" {RELEASES}/a{MISSING_FILE}")] {
            assert_eq!(kind(id, "its digest differs"), FaultKind::Corrupt);
            assert_eq!(kind(id, MISSING_BODY), FaultKind::Unavailable);
        }
    }
}
