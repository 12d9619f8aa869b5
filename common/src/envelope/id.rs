//! The rule for the ids of features and events.

use crate::Fault;

/// Checks the id of a feature or an event. It must have 1 to `most` bytes and no NUL, because many
/// databases cannot store NUL.
///
/// # Errors
/// [`crate::FaultKind::Malformed`] with the name of the id and the rule that it breaks.
pub fn check_id(name: &str, id: &str, most: usize) -> Result<(), Fault> {
    if id.is_empty() || id.len() > most {
        return Err(Fault::malformed(message!(
            "{name} has {} bytes; it must have 1 to {most}",
            id.len()
        )));
    }
    if id.contains('\0') {
        return Err(Fault::malformed(message!(
            "{name} must not contain the character NUL (U+0000)"
        )));
    }
    Ok(())
}
