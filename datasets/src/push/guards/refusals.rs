//! Makes one error of several, so that a user learns all causes at once.

use std::ops::ControlFlow;

use geoclaim_common::{Fault, FaultKind, Message, ToMessage, message::MessageHint};

pub(crate) use crate::base::selection::OF_INPUT;
use crate::base::selection::in_table;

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
        let (listed, others) = self.0.split_at(self.0.len().min(NAMED));
        for (table, Fault { message, .. }) in listed {
            let own_action = message.action().filter(|own| own.to_string() != action);
            for cause in message.causes() {
                causes.push(match own_action {
                    Some(own_action) => of_table(table, message!("{own_action}: {cause}")),
                    None => of_table(table, cause),
                });
            }
            let has_setting = !message.settings().is_empty();
            hints.extend(message.hints().iter().map(|hint| (has_setting, hint)));
        }
        if !others.is_empty() {
            causes.push(message!("{} more", others.len()));
        }

        // The settings end the text, so the hints that they belong to come last.
        hints.sort_by_key(|(has_setting, _)| *has_setting);
        let mut distinct: Vec<MessageHint> = Vec::new();
        for (_, hint) in hints {
            let advice = hint.advice.to_string();
            let is_given = distinct
                .iter()
                .any(|earlier| earlier.advice.to_string().starts_with(&advice));
            if hint.command.is_some() || !is_given {
                distinct.push(hint.clone());
            }
        }

        let mut refusal = Message::of_causes(action, causes).with_hints(distinct);
        if listed
            .iter()
            .any(|(_, fault)| fault.message.outcome().is_some())
        {
            refusal = refusal.with_nothing_sent();
        }
        let settings = listed.iter().flat_map(|(_, fault)| fault.settings());
        Err(settings.fold(Fault::new(kind, refusal), Fault::about))
    }
}

/// Returns a cause with the name of its table, if that has one.
pub(crate) fn of_table(table: &str, cause: impl ToMessage) -> Message {
    match table {
        "" => cause.to_message(),
        table => message!("in the table {table:?}, {cause}"),
    }
}
