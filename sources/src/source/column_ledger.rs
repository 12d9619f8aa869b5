//! The choice of columns that the sources of one run share, and the columns that these have had.

use std::{collections::BTreeSet, fmt, sync::Arc};

use geoclaim_common::{Fault, Message, Setting, columns::ColumnChoice, schema::DatabaseColumn};
use parking_lot::{Mutex, MutexGuard};

/// Maximum number of column names that a run records.
const RECORDED: usize = 10_000;

/// Maximum number of columns that an error lists.
const LISTED: usize = 40;

/// Stores the choice of a run before a source gives its first feature.
pub trait ChoiceMemory: fmt::Debug + Send + Sync {
    /// Is called after each source has passed its checks. Blocks.
    ///
    /// # Errors
    /// An error refuses the source.
    fn keep(&self, ledger: &ColumnLedger) -> Result<(), Fault>;
}

/// The columns of one run. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct ColumnLedger {
    state: Arc<Mutex<LedgerState>>,
    memory: Option<Arc<dyn ChoiceMemory>>,
}

#[derive(Debug, Default)]
pub(super) struct LedgerState {
    /// The remembered choice, with those of the sources so far.
    pub(super) choice: ColumnChoice,
    /// The columns that the sources have had. Nothing is recorded while nothing is withheld.
    seen: BTreeSet<String>,
    /// Names that are no typing errors, also if no source has such a column.
    pub(super) known: BTreeSet<String>,
    /// See [`ColumnLedger::types`].
    types: Option<Vec<DatabaseColumn>>,
    /// See [`ColumnLedger::table_digest`].
    table_digest: Option<String>,
    /// Whether a source could not be opened, so that its columns are unknown.
    pub(super) is_partial: bool,
    /// What has shown only while the features were read, and refuses a whole input.
    pub(super) refusal: Option<Message>,
}

impl ColumnLedger {
    /// Starts with a choice. The input need not have the columns that the `earlier` one knows.
    pub fn new(choice: ColumnChoice, earlier: &ColumnChoice) -> Self {
        let known = earlier.published.iter().flatten().chain(&earlier.dropped);
        let state = LedgerState {
            choice,
            known: known.cloned().collect(),
            ..LedgerState::default()
        };
        Self {
            state: Arc::new(Mutex::new(state)),
            memory: None,
        }
    }

    /// Lets `memory` store the choice.
    #[must_use]
    pub fn with_memory(mut self, memory: Arc<dyn ChoiceMemory>) -> Self {
        self.memory = Some(memory);
        self
    }

    /// Returns the choice to remember. After a whole input, it has the published columns.
    pub fn choice(&self, is_whole: bool) -> ColumnChoice {
        let state = self.state();
        let mut choice = state.choice.clone();
        if is_whole && !state.is_partial && !state.seen.is_empty() {
            let public = state.seen.iter().filter(|name| state.choice.has(name));
            choice.add_published(public.cloned());
        }
        if let Some(published) = &mut choice.published {
            published.retain(|name| !choice.dropped.contains(name));
        }
        choice.required.clear();
        choice
    }

    /// Returns the public columns with their types; `None` before the first source. The list is empty unless
    /// all sources are in a database, and have the same.
    pub fn types(&self) -> Option<Vec<DatabaseColumn>> {
        self.state().types.clone()
    }

    /// Returns a digest of the database and the name of the last source, if that is a table or a view.
    pub fn table_digest(&self) -> Option<String> {
        self.state().table_digest.clone()
    }

    /// Returns the columns of the input that are withheld.
    pub fn withheld(&self) -> Vec<String> {
        let state = self.state();
        let withheld = state.seen.iter().filter(|name| !state.choice.has(name));
        withheld.cloned().collect()
    }

    /// Returns those of them that the user has neither dropped, nor left out of a list.
    pub fn undecided(&self) -> Vec<String> {
        let mut names = self.withheld();
        let choice = &self.state().choice;
        names.retain(|name| choice.kept.is_none() && !choice.dropped.contains(name));
        names
    }

    /// Returns why a whole input must not be published, after it was read.
    pub fn refusal(&self) -> Option<Message> {
        self.state().refusal.clone()
    }

    /// Takes over the choice and the types of a source that has passed its checks, and lets them be stored.
    pub(super) fn adopt(
        &self,
        choice: Option<&ColumnChoice>,
        mut types: Vec<DatabaseColumn>,
        table_digest: Option<String>,
    ) -> Result<(), Fault> {
        if let Some(choice) = choice {
            self.state().choice.clone_from(choice);
            types.retain(|column| choice.has(&column.name));
        }
        if self.types().is_some_and(|earlier| earlier != types) {
            types.clear();
        }
        self.state().types = Some(types);
        self.state().table_digest = table_digest;

        self.memory
            .as_ref()
            .map_or(Ok(()), |memory| memory.keep(self))
    }

    pub(super) fn state(&self) -> MutexGuard<'_, LedgerState> {
        self.state.lock()
    }
}

impl LedgerState {
    /// Records that a source with this choice has a column.
    pub(super) fn observe(&mut self, name: &str, choice: &ColumnChoice) {
        if self.seen.contains(name) {
            return;
        }
        if self.seen.len() < RECORDED || choice.names().any(|named| named == name) {
            self.seen.insert(name.to_owned());
        } else if choice.kept.is_none() && choice.published.is_none() {
            let problem = message!(
                "the input: it has more than 10,000 properties, which are too many to remember; hint: list the public ones"
            );
            self.refusal = Some(Setting::Columns.after(problem));
        }
    }

    /// Returns whether a name is neither a column of the input so far, nor known otherwise.
    pub(super) fn lacks(&self, name: &str) -> bool {
        !self.seen.contains(name) && !self.known.contains(name)
    }

    /// Fails if the input has had columns, but not one that the user has named. A typing error
    /// would otherwise empty a column in all copies, or publish one that should stay private.
    pub(super) fn check(&self, given: &ColumnChoice) -> Result<(), Message> {
        match given.names().find(|name| self.lacks(name)) {
            Some(name) if !self.seen.is_empty() => {
                let columns: Vec<_> = self.seen.iter().take(LISTED).collect();
                let setting = if given.dropped.contains(name) {
                    Setting::DropColumns
                } else {
                    Setting::Columns
                };
                Err(setting.after(message!(
                    "it has no column {name:?}, but {columns:?}; hint: correct the name"
                )))
            }
            _ => Ok(()),
        }
    }
}
