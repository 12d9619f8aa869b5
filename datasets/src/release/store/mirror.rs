//! What a missing file means to a reader, whose source can be a mirror that has got the pointer first.

use geoclaim_common::{Fault, FaultKind};

/// Returns the fault for a feature whose body the store lacks.
pub(crate) fn missing_body(cause: &Fault) -> Fault {
    Fault::new(cause.kind, message!("cannot find the body: {cause}")).of_missing_file()
}

/// Makes the fault for a missing file of a release a transient one. A reader cannot tell whether the file is lost or on
/// its way. For the publisher and for a check, the file stays damage.
pub(crate) fn awaiting_mirror(fault: Fault) -> Fault {
    if fault.kind != FaultKind::Corrupt || !fault.is_missing_file() {
        return fault;
    }

    // The new hint comes before all other advice.
    let waiting =
        message!("; hint: if the source is a mirror that is being updated, try again later");
    let hints = [waiting.hints(), fault.message.hints()].concat();
    Fault::unavailable(fault.message.clone().with_hints(hints)).caused_by(&fault)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_feature_id_does_not_turn_damage_into_a_missing_file() {
        let kind = |id: &str, cause: &Fault| {
            let detail = format!("cannot read the feature {id:?}: {cause}; hint: restore the file");
            awaiting_mirror(Fault::new(FaultKind::Corrupt, detail).caused_by(cause)).kind
        };
        let damage = Fault::new(FaultKind::Corrupt, "its digest differs");
        let missing = missing_body(&Fault::new(FaultKind::Missing, "no such key"));

        for id in [&*missing.to_string(), " releases/a: it is missing;"] {
            assert_eq!(kind(id, &damage), FaultKind::Corrupt);
            assert_eq!(kind(id, &missing), FaultKind::Unavailable);
        }
    }
}
