//! Makes one error of several, so that a user learns all causes at once.

use std::ops::ControlFlow;

use geoclaim_common::{
    Fault, FaultKind,
    message::{FURTHER_CAUSE, HINT, HINT_LINE, MessageParts},
};

use crate::base::selection::in_table;

/// Action of a refused push of whole tables.
pub(crate) const OF_INPUT: &str = "cannot push the input";

/// Action of a refused push of changes.
pub(crate) const OF_CHANGES: &str = "cannot push the changes";

/// Number of causes that an error names.
pub(super) const NAMED: usize = 10;

/// The faults that refuse a push, each with the name of its table, which can be empty.
#[derive(Clone, Debug, Default)]
pub(crate) struct Refusals(Vec<(String, Fault)>);

impl Refusals {
    pub(crate) fn add(&mut self, table: &str, fault: Fault) {
        self.0.push((table.to_owned(), fault));
    }

    /// Adds the fault of reading a table, and returns whether to go on with the other tables.
    ///
    /// That is worthwhile if it lies in the data of this table. Any other fault counts only if it is the first.
    pub(crate) fn add_read_fault(&mut self, table: &str, fault: Fault) -> ControlFlow<()> {
        let is_of_data = matches!(fault.kind, FaultKind::Malformed | FaultKind::Rejected);
        if is_of_data || self.0.is_empty() {
            self.add(table, fault);
        }
        if is_of_data {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    }

    pub(crate) fn has_table(&self, table: &str) -> bool {
        self.0.iter().any(|(name, _)| name == table)
    }

    /// Fails if there is any fault, with one error that has all causes, and each hint once. It has
    /// the kind of the first fault, and its message begins with `action`.
    pub(crate) fn check(self, action: &str) -> Result<(), Fault> {
        let kind = match &self.0[..] {
            [] => return Ok(()),
            [(table, only)] => return Err(in_table(table, only.clone())),
            [(_, first), ..] => first.kind,
        };

        let mut causes = Vec::new();
        let mut hints = Vec::new();
        let mut outcome = None;
        let (listed, others) = self.0.split_at(self.0.len().min(NAMED));
        for (table, fault) in listed {
            let parts = MessageParts::of(fault.message());
            for cause in &parts.causes {
                causes.push(if parts.action.is_empty() || parts.action == action {
                    of_table(table, cause)
                } else {
                    of_table(table, &format!("{}: {cause}", parts.action))
                });
            }
            outcome = outcome.or(parts.outcome);
            let has_setting = !fault.settings().is_empty();
            hints.extend(parts.hints.into_iter().map(|hint| (has_setting, hint)));
        }
        if !others.is_empty() {
            causes.push(format!("{} more", others.len()));
        }

        let mut detail = format!("{action}: {}", causes.join(FURTHER_CAUSE));
        if let Some(outcome) = outcome {
            detail += &format!("; {outcome}");
        }

        // The settings end the text, so the hints that they belong to come last.
        hints.sort_by_key(|(has_setting, _)| *has_setting);
        let mut separator = HINT;
        let mut printed_hints: Vec<&str> = Vec::new();
        for (_, hint) in hints {
            if printed_hints
                .iter()
                .any(|earlier| earlier.starts_with(hint.text))
                && hint.command.is_none()
            {
                continue;
            }
            printed_hints.push(hint.text);
            detail.extend([separator, hint.text]);
            separator = HINT;
            if let Some(command) = hint.command {
                detail += &format!("\n  {command}");
                separator = HINT_LINE;
            }
        }

        let settings = listed.iter().flat_map(|(_, fault)| fault.settings());
        Err(settings.fold(Fault::new(kind, detail), Fault::about))
    }
}

/// Returns a cause with the name of its table, if that has one.
pub(crate) fn of_table(table: &str, cause: &str) -> String {
    match table {
        "" => cause.to_owned(),
        table => format!("in the table {table:?}, {cause}"),
    }
}
