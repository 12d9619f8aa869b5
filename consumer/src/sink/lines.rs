//! Sink that writes one GeoJSON feature per line, for pipes.
//!
//! A pipe has no transactions, so a crash can repeat the last lines. Offsets are committed only after
//! the lines are flushed. Where no job applies the ordering rule for it, the sink remembers what it has
//! written during its run, for up to 500,000 events and 500,000 features.
//!
//! If a written feature leaves the areas or is deleted, the sink writes one more line: a feature
//! without geometry whose member `geoclaim` is `"left"` or `"deleted"`. In a replay, it also does so
//! for the features that the areas had before.

use std::{
    any::Any,
    collections::{HashMap, HashSet, VecDeque},
    fs::{self, File},
    io::{self, BufWriter, Read as _, Seek as _, SeekFrom, Write},
    sync::Arc,
};

use async_trait::async_trait;
use geoclaim_common::{Fault, FaultKind, task::blocking};
use parking_lot::Mutex;

use super::{
    Change, ChangeKind, Effect, Features, Sink,
    line_form::{BUFFER_BYTES, LINE_END, LineForm, exit_line, without_end},
    order::{LastChange, effect_of},
};
use crate::feature_index::{event_key, hash};

/// Maximum number of events, and of features, that the sink remembers.
const REMEMBERED: usize = 500_000;

/// Maximum size of the earlier events of all features, in bytes.
const EARLIER_BYTES: usize = 16 << 20;

/// Sink that writes lines to any [`Write`]. Its clones share the writer.
#[derive(Clone)]
pub struct LineSink {
    state: Arc<Mutex<LineState>>,
}

/// The writer, which the sinks of several tables share.
struct LineOutput {
    writer: BufWriter<Box<dyn Write + Send>>,
    /// Whether a write has failed, so that the output can end within a line.
    has_failed: bool,
}

struct LineState {
    out: Arc<Mutex<LineOutput>>,
    /// The end of each line, with the member that names the table.
    line_end: Vec<u8>,
    form: LineForm,
    /// Hashes of the remembered events, and the same in the order of their arrival.
    seen: HashSet<u64>,
    events: VecDeque<u64>,
    /// Last changes by the hash of their feature, and these hashes in the order of their arrival.
    last_changes: HashMap<u64, LastChange>,
    features: VecDeque<u64>,
    /// Size of the earlier events in `last_changes`.
    earlier_bytes: usize,
    /// Features that the reader may have from before this run, and a test for them.
    assumed: Features,
    is_assumed: Box<dyn Fn(&str) -> bool + Send>,
    /// Whether the job applies the ordering rule, so that the sink remembers nothing.
    is_ordered: bool,
}

/// Writer that first ends the line that a killed process has left in the file of standard output.
#[derive(Debug)]
pub struct OnNewLine<W> {
    out: W,
    must_check: bool,
}

impl<W> OnNewLine<W> {
    /// Wraps a writer whose bytes go to standard output.
    pub fn of_standard_output(out: W) -> Self {
        Self {
            out,
            must_check: true,
        }
    }
}

impl<W: Write> Write for OnNewLine<W> {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        // A shell opens the file only for writing, so it is opened again. Only Linux allows that.
        if self.must_check && ends_within_line("/dev/stdout").unwrap_or(false) {
            self.out.write_all(b"\n")?;
        }
        self.must_check = false;
        self.out.write(text)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// Returns whether a path names a regular file whose last line has no line break.
fn ends_within_line(path: &str) -> io::Result<bool> {
    let metadata = fs::metadata(path)?;
    if !metadata.is_file() || metadata.len() == 0 {
        return Ok(false);
    }

    let mut file = File::open(path)?;
    let mut last = [0];
    file.seek(SeekFrom::End(-1))?;
    file.read_exact(&mut last)?;
    Ok(last != *b"\n")
}

impl LineSink {
    /// Returns a sink that writes to standard output. On Linux, if that is a file that ends within
    /// a line, the sink begins with a line break.
    pub fn stdout() -> Self {
        Self::new(OnNewLine::of_standard_output(io::stdout()))
    }

    /// Creates a sink that writes to `out`.
    pub fn new(out: impl Write + Send + 'static) -> Self {
        let out = LineOutput {
            writer: BufWriter::with_capacity(BUFFER_BYTES, Box::new(out)),
            has_failed: false,
        };
        Self::sharing(Arc::new(Mutex::new(out)), LINE_END.to_vec())
    }

    /// Returns a new sink for the same writer, whose lines end with the member `table`. That overrules
    /// a member of this name in a body. The name must need no escapes.
    #[must_use]
    pub fn for_table(&self, table: &str) -> Self {
        let line_end = format!(",\"table\":\"{table}\"}}\n");
        Self::sharing(Arc::clone(&self.state.lock().out), line_end.into())
    }

    /// Returns whether the writer has failed, also for another table.
    pub fn has_failed(&self) -> bool {
        self.state.lock().out.lock().has_failed
    }

    fn sharing(out: Arc<Mutex<LineOutput>>, line_end: Vec<u8>) -> Self {
        Self {
            state: Arc::new(Mutex::new(LineState {
                out,
                line_end,
                form: LineForm::default(),
                seen: HashSet::new(),
                events: VecDeque::new(),
                last_changes: HashMap::new(),
                features: VecDeque::new(),
                earlier_bytes: 0,
                assumed: Features::default(),
                is_assumed: Box::new(|_| false),
                is_ordered: false,
            })),
        }
    }

    /// Returns a sink as lines, if it has this type.
    pub fn of(sink: &dyn Sink) -> Option<&Self> {
        (sink as &dyn Any).downcast_ref()
    }

    /// Sets the form of the lines. Default: WGS 84.
    #[must_use]
    pub fn form(self, form: LineForm) -> Self {
        self.state.lock().form = form;
        self
    }

    /// Says which features the reader may have from earlier events.
    pub fn assume_held(&self, features: Features) {
        let mut state = self.state.lock();
        state.is_assumed = Box::new(features.clone().into_test());
        state.assumed = features;
    }

    /// Says that the sink gets only winning changes and real removals, and must write all of them.
    pub fn trust_ordering(&self) {
        self.state.lock().is_ordered = true;
    }
}

impl std::fmt::Debug for LineSink {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("LineSink")
    }
}

#[async_trait]
impl Sink for LineSink {
    fn keeps_newest(&self) -> bool {
        true
    }

    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        let state = Arc::clone(&self.state);
        blocking(move || {
            let mut state = state.lock();
            state.apply_batch(&batch).map_err(|error| {
                state.out.lock().has_failed = true;
                let detail = message!("cannot write features to the output: {error}");
                // Also a full disk stops the job, because the output can end within a line.
                Fault::configuration(detail)
                    .caused_by(&error)
                    .with_kind(FaultKind::Configuration)
            })
        })
        .await
    }

    async fn features(&self, cursor: u64) -> Result<Features, Fault> {
        let mut features = Features::since(1);
        if cursor == 0 {
            features.extend(&self.state.lock().assumed);
        }
        Ok(features)
    }

    fn memory_for(&self, _length: u64, _vertex_count: Option<u64>) -> u64 {
        0
    }
}

impl LineState {
    fn apply_batch(&mut self, batch: &[Change]) -> io::Result<Vec<Effect>> {
        let effects = batch
            .iter()
            .map(|change| match self.apply(change) {
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    Ok(Effect::Rejected(error.to_string()))
                }
                effect => effect,
            })
            .collect::<io::Result<_>>()?;
        self.out.lock().writer.flush()?;
        Ok(effects)
    }

    /// Writes the line of a change, unless it is a duplicate, is stale, or removes a feature that
    /// the reader does not have.
    fn apply(&mut self, change: &Change) -> io::Result<Effect> {
        // The job has already dropped duplicate and stale events.
        if self.is_ordered {
            self.write(change)?;
            return Ok(match change.kind {
                ChangeKind::Upsert(_) => Effect::Applied,
                ChangeKind::Leave | ChangeKind::Delete => Effect::Left,
            });
        }

        let feature = hash(&change.feature_id);
        let event = event_key(change.event_id.as_bytes(), feature);
        let before = self.last_changes.get(&feature);
        let mut effect = effect_of(change, before, self.seen.contains(&event));
        if matches!(effect, Effect::Duplicate | Effect::Stale) {
            return Ok(effect);
        }
        // The reader may have the feature from an earlier run, and must then learn of its removal.
        if effect == Effect::NotStored && before.is_none() && (self.is_assumed)(&change.feature_id)
        {
            effect = Effect::Left;
        }

        let last_change = LastChange::after(change, before);
        if effect != Effect::NotStored {
            self.write(change)?;
        }
        self.remember(event, feature, last_change);
        Ok(effect)
    }

    fn write(&self, change: &Change) -> io::Result<()> {
        let id = &change.feature_id;
        let out = &mut self.out.lock().writer;
        match &change.kind {
            ChangeKind::Upsert(state) => self.form.write(out, id, state)?,
            ChangeKind::Leave => out.write_all(without_end(&exit_line(id, "left")))?,
            ChangeKind::Delete => out.write_all(without_end(&exit_line(id, "deleted")))?,
        }
        out.write_all(&self.line_end)
    }

    /// Stores an event and the last change of its feature. Forgets the oldest ones to limit memory.
    fn remember(&mut self, event: u64, feature: u64, mut last_change: LastChange) {
        if self.seen.insert(event) {
            self.events.push_back(event);
        }
        if self.earlier_bytes > EARLIER_BYTES {
            last_change.history.earlier = Vec::new();
        }
        self.earlier_bytes += last_change.history.earlier.len();
        match self.last_changes.insert(feature, last_change) {
            Some(replaced) => self.earlier_bytes -= replaced.history.earlier.len(),
            None => self.features.push_back(feature),
        }

        if self.events.len() > REMEMBERED
            && let Some(oldest) = self.events.pop_front()
        {
            self.seen.remove(&oldest);
        }
        if self.features.len() > REMEMBERED
            && let Some(oldest) = self.features.pop_front()
            && let Some(forgotten) = self.last_changes.remove(&oldest)
        {
            self.earlier_bytes -= forgotten.history.earlier.len();
        }
    }
}
