//! Takes the lease of the dataset, and stores the draft.

mod open;
mod run;
#[warn(clippy::too_many_lines, clippy::match_bool)]
mod write;
