//! Writes the next snapshot: merges the sorted tail into the parts of the last one.

use std::time::Duration;

use geoclaim_common::{Clock as _, Digest, Fault, clock::SystemClock};
use geoclaim_producer::identity::new_run;
use tokio::task::JoinSet;

use super::{
    CurrentState, Manifest, Snapshots, StateEntry, StateReader, Worker,
    manifest::PartFile,
    part::{self, FeatureRow, PartRow},
    place::{class_of, enlarged},
    scratch::{ENTRY, number_at},
    snapshots::TRANSFERS,
};

/// Time for which the index remembers a deleted feature. Dead letters last 30 days by default.
const DELETIONS_KEPT: Duration = Duration::from_secs(35 * 86_400);

/// Number of parts with envelopes that a large snapshot has. A region reads whole parts, so more of
/// them save bytes, and cost requests.
const PARTS: u64 = 1_500;

/// Least and most bytes of envelopes in a part.
const PART_BYTES: (u64, u64) = (128 << 10, 8 << 20);

/// Number of parts of a large index.
const INDEX_PARTS: u64 = 250;

/// Least and most rows in a part of the index.
const INDEX_ROWS: (u64, u64) = (1_024, 32_768);

/// Writes a snapshot of the state. Returns `None` if another writer has taken its number.
///
/// `declares_complete` says that the state has all features, whatever the topic has lost.
pub(super) fn write(
    state: CurrentState,
    declares_complete: bool,
    worker: &Worker,
) -> Result<Option<Manifest>, Fault> {
    let reader = StateReader::open(state, |_| true, worker)?;
    let state = &reader.state;
    let number = state.list.numbers.last().map_or(1, |last| last + 1);
    let mut files = PartUploads {
        snapshots: state.snapshots.clone(),
        folder: format!("{number}-{}", &new_run()[24..]),
        uploads: JoinSet::new(),
        worker,
    };
    let index = write_index(&reader, &mut files)?;
    let (parts, envelope_bytes) = write_envelopes(&reader, &mut files)?;
    files.wait_for(0)?;
    let complete = declares_complete || reader.is_complete();
    let is_continued = reader.is_complete()
        && state.has_same_partitions()
        && state.list.numbers.contains(&state.manifest.number);
    let manifest = Manifest {
        number,
        topic_id: state.span.id.clone(),
        offsets: state.span.ends(),
        complete,
        epoch: match complete && !is_continued {
            true => number,
            false => state.manifest.epoch,
        },
        written_ms: SystemClock.now().as_millis(),
        envelope_bytes,
        parts,
        index,
    };
    let is_first = worker.wait(state.snapshots.commit(&manifest))?;
    Ok(is_first.then_some(manifest))
}

/// Writes the index. Leaves the features that the tail has changed in the table `changed`.
fn write_index(reader: &StateReader, files: &mut PartUploads<'_>) -> Result<Vec<PartFile>, Fault> {
    let (state, worker) = (&reader.state, files.worker);
    reader.scratch.script(&format!(
        "CREATE TABLE changed ({ENTRY}, kept, sort_key, PRIMARY KEY (id)) WITHOUT ROWID"
    ))?;
    let most = (state.manifest.features() + state.tail_records()) / INDEX_PARTS;
    let most = most.clamp(INDEX_ROWS.0, INDEX_ROWS.1);
    let now = SystemClock.now();
    let (mut parts, mut rows) = (Vec::new(), Vec::new());
    let mut end_part = |rows: Vec<StateEntry>| {
        if let Some(first) = rows.first() {
            let first_id = Some(first.feature_id.clone());
            let file = files.put("index", parts.len(), rows)?;
            parts.push(PartFile { first_id, ..file });
        }
        Ok::<_, Fault>(())
    };
    worker.begin("features indexed");
    reader.entries(0..reader.ranges(), worker, |entry, change| {
        worker.count()?;
        if let Some(kept) = change {
            let mut values = entry.clone().into_values();
            values.push(kept.map(|kept| kept.number).into());
            values.push(kept.map(|kept| kept.sort_key).into());
            reader.scratch.insert("changed", values)?;
        }
        let is_old = |time| now.since(time) > DELETIONS_KEPT;
        let is_forgotten = change.is_none()
            && entry.content.is_none()
            && entry.position.timestamp.is_none_or(is_old);
        if !is_forgotten {
            rows.push(entry);
        }
        match rows.len() as u64 >= most {
            true => end_part(std::mem::take(&mut rows)),
            false => Ok(()),
        }
    })?;
    end_part(rows).map(|()| parts)
}

/// Writes the envelopes. Returns their parts and their size.
fn write_envelopes(
    reader: &StateReader,
    files: &mut PartUploads<'_>,
) -> Result<(Vec<PartFile>, u64), Fault> {
    let (state, worker) = (&reader.state, files.worker);
    let most = state.manifest.envelope_bytes.max(reader.kept_bytes) / PARTS;
    let mut new = EnvelopeParts {
        files,
        most_bytes: most.clamp(PART_BYTES.0, PART_BYTES.1),
        parts: Vec::new(),
        rows: Vec::new(),
        bytes: (0, 0),
    };
    let mut old_parts = state.snapshots.rows(state.manifest.parts.clone(), worker);
    let mut old = Vec::<FeatureRow>::new().into_iter().peekable();
    let mut copy_up_to = |key: i64, new: &mut EnvelopeParts<'_, '_>| loop {
        while let Some(row) = old.next_if(|row| row.sort_key <= key) {
            let is_changed = "SELECT count(*) FROM changed WHERE id = ?1";
            if reader.scratch.number(is_changed, [&row.entry.feature_id])? == 0 {
                let entry = state.adopt(row.entry);
                new.push(FeatureRow { entry, ..row })?;
            }
        }
        match old.peek().is_none().then(|| old_parts.next()).flatten() {
            Some(rows) => old = rows?.into_iter().peekable(),
            None => return Ok::<_, Fault>(()),
        }
    };
    worker.begin("features written to the snapshot");
    let sql = format!("SELECT {ENTRY}, kept FROM changed WHERE kept NOT NULL ORDER BY sort_key");
    reader.scratch.each(&sql, [], |entry, more| {
        let row = reader.row(entry, number_at(more, 0).unwrap_or_default())?;
        row.map_or(Ok(()), |row| {
            copy_up_to(row.sort_key, &mut new)?;
            new.push(row)
        })
    })?;
    copy_up_to(i64::MAX, &mut new)?;
    new.end_part()?;
    Ok((new.parts, new.bytes.1))
}

/// Cuts sorted rows into parts.
struct EnvelopeParts<'a, 'w> {
    files: &'a mut PartUploads<'w>,
    most_bytes: u64,
    parts: Vec<PartFile>,
    rows: Vec<FeatureRow>,
    /// Size of the envelopes in `rows`, and of all.
    bytes: (u64, u64),
}

impl EnvelopeParts<'_, '_> {
    fn push(&mut self, row: FeatureRow) -> Result<(), Fault> {
        let class = self.rows.last().map(|last| class_of(last.sort_key));
        if self.bytes.0 >= self.most_bytes || class != Some(class_of(row.sort_key)) {
            self.end_part()?;
        }
        let bytes = row.envelope.len() as u64;
        self.bytes = (self.bytes.0 + bytes, self.bytes.1 + bytes);
        self.rows.push(row);
        self.files.worker.count()
    }

    fn end_part(&mut self) -> Result<(), Fault> {
        let rows = std::mem::take(&mut self.rows);
        self.bytes.0 = 0;
        if !rows.is_empty() {
            let enlarge = |part, row: &FeatureRow| enlarged(part, row.sort_key, row.bbox);
            let bbox = rows.iter().fold(None, enlarge);
            let file = self.files.put("features", self.parts.len(), rows)?;
            self.parts.push(PartFile { bbox, ..file });
        }
        Ok(())
    }
}

/// Uploads parts, several at the same time.
struct PartUploads<'w> {
    snapshots: Snapshots,
    folder: String,
    uploads: JoinSet<Result<(), Fault>>,
    worker: &'w Worker,
}

impl PartUploads<'_> {
    fn put(&mut self, kind: &str, at: usize, rows: Vec<impl PartRow>) -> Result<PartFile, Fault> {
        let key = format!("{}/{kind}-{at:05}.parquet", self.folder);
        let count = rows.len() as u64;
        let file = part::encode(rows)
            .map_err(|error| Fault::unavailable(format!("cannot write {key}: {error}")))?;
        let part = PartFile {
            key: key.clone(),
            rows: count,
            bytes: file.len() as u64,
            sha256: Digest::of(&file).to_string(),
            bbox: None,
            first_id: None,
        };
        self.wait_for(TRANSFERS - 1)?;
        let upload = self.snapshots.clone().put(key, file);
        self.uploads.spawn_on(upload, &self.worker.runtime);
        Ok(part)
    }

    /// Waits until at most `most` uploads are unfinished.
    fn wait_for(&mut self, most: usize) -> Result<(), Fault> {
        while self.uploads.len() > most {
            self.worker.wait(async {
                let ended = self.uploads.join_next().await.unwrap_or(Ok(Ok(())));
                ended.map_err(|error| Fault::unavailable(error.to_string()))?
            })?;
        }
        Ok(())
    }
}
