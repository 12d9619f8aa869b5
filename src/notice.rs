//! Notices: what a job wants a person to know, although it continues.

use std::{fmt, path::Path, sync::Arc, time::Duration};

use geoclaim_common::Setting;
use geoclaim_consumer::areas::watch::Reload;
use geoclaim_producer::read::InputNote;
use parking_lot::Mutex;

use crate::base::owner::SinkOwner;

/// Something that a job wants a person to know, although the job continues.
///
/// `Display` gives a sentence. It can end with [settings](Setting::split) that help.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Notice {
    /// The group has read the topic before, and there was nothing new.
    #[non_exhaustive]
    AlreadyRead {
        /// Consumer group.
        group: String,
        /// Number of events that the group has read and the topic still has.
        events: u64,
    },
    /// The topic has no events.
    EmptyTopic,
    /// Other consumers of the group read all partitions.
    #[non_exhaustive]
    ReadByOthers {
        /// Consumer group.
        group: String,
    },
    /// No feature met an area.
    #[non_exhaustive]
    NothingInAreas {
        /// Number of areas.
        areas: usize,
    },
    /// Kafka has deleted events that the consumer needs.
    #[non_exhaustive]
    DeletedEvents {
        /// Number of these events.
        events: u64,
    },
    /// The group has read events, and the output topic has none.
    EmptyOutput,
    /// The areas have changed, and Kafka has deleted events that would remove or clip features.
    OldAreas,
    /// The sink lacks events that the group has read, so the consumer reads them again.
    #[non_exhaustive]
    ReadingAgain {
        /// Why the sink lacks them.
        cause: Shortfall,
        /// Number of events that are read again.
        events: u64,
    },
    /// The file of areas has changed, and the consumer uses the new areas.
    #[non_exhaustive]
    AreasLoaded {
        /// Path of the file.
        file: String,
        /// Number of areas.
        areas: usize,
    },
    /// The file of areas has changed, but is invalid. The consumer keeps its areas.
    #[non_exhaustive]
    AreasKept {
        /// Path of the file.
        file: String,
        /// What is wrong with the file.
        cause: String,
    },
    /// A running consumer has taken another selection from its handle, and begins to follow it.
    #[non_exhaustive]
    SelectionTaken {
        /// Number of its areas.
        areas: usize,
    },
    /// The handle has a selection that the consumer cannot use. It keeps the one that it has.
    #[non_exhaustive]
    SelectionKept {
        /// What is wrong with the selection.
        cause: String,
    },
    /// Other owners have rows in the layer.
    #[non_exhaustive]
    OtherOwners {
        /// These owners.
        owners: Vec<SinkOwner>,
    },
    /// The GeoPackage also has features of another consumer. No job gives this notice:
    /// [`Notice::OtherOwners`] supersedes it.
    #[non_exhaustive]
    SharedGeoPackage {
        /// Path of the file.
        file: String,
        /// Name of the other consumer.
        consumer: String,
    },
    /// The consumer group has not assigned partitions yet.
    #[non_exhaustive]
    WaitingForGroup {
        /// Consumer group.
        group: String,
        /// Why, if the broker says it.
        cause: Option<String>,
    },
    /// The consumer group has assigned the partitions, after [`Notice::WaitingForGroup`].
    #[non_exhaustive]
    JoinedGroup {
        /// Consumer group.
        group: String,
        /// Time since the start.
        after: Duration,
    },
    /// The largest records of the topic do not fit into the topic for dead letters.
    #[non_exhaustive]
    SmallDeadLetterTopic {
        /// Topic for dead letters.
        topic: String,
        /// Its `max.message.bytes`.
        bytes: usize,
        /// The value that it needs.
        needed_bytes: usize,
    },
    /// The default topic for dead letters does not exist, so a sweep or an audit does not read it.
    #[non_exhaustive]
    NoDeadLetterTopic {
        /// Name of the missing topic.
        topic: String,
    },
    /// The consumer creates its output topic.
    #[non_exhaustive]
    CreatingTopic {
        /// Name of the new topic.
        topic: String,
        /// Its number of partitions, which is that of the input.
        partitions: usize,
    },
    /// The consumer cannot register a topic that it writes, so a sweep does not require the topic.
    #[non_exhaustive]
    UnregisteredTopic {
        /// Name of the topic.
        topic: String,
        /// Error of the store.
        cause: String,
    },
    /// The job deletes more than half of the features, and has no limit for that.
    #[non_exhaustive]
    LargeDeletion {
        /// Number of features that the input lacks.
        deleted: u64,
        /// Number of features before the job.
        existing: u64,
    },
    /// A push deletes features that a pipe lacks. A pipe cannot prove that it is complete.
    #[non_exhaustive]
    PipedDeletion {
        /// Number of these features.
        deleted: u64,
    },
    /// Something in the input was changed or left out.
    Input(InputNote),
    /// The input is only a part of a server's answer.
    #[non_exhaustive]
    MissingPages {
        /// What shows it.
        cause: String,
    },
    /// Envelopes go to Kafka, but their bodies to a directory of this machine.
    #[non_exhaustive]
    LocalStore {
        /// Path of the directory.
        directory: String,
    },
    /// The store refuses to list the snapshots, so the job treats the topic as a plain one.
    #[non_exhaustive]
    UnreadableState {
        /// Error of the store.
        cause: String,
    },
    /// A snapshot is damaged, and the job uses the one before it.
    #[non_exhaustive]
    DamagedSnapshot {
        /// What is damaged.
        cause: String,
    },
    /// The topic keeps no state, so the job sends all features.
    PlainTopic,
    /// The state of the topic may lack features, so no copy can be compared with it.
    IncompleteState,
    /// A snapshot was due, but is not written.
    #[non_exhaustive]
    NoSnapshot {
        /// Why.
        cause: String,
    },
    /// A local directory has snapshots, records or bodies that it no longer needs, and keeps them.
    #[non_exhaustive]
    NotCleaned {
        /// Why.
        cause: String,
    },
    /// Most features of a table have changed, and its ids are the numbers of its rows.
    #[non_exhaustive]
    MaybeRenumbered {
        /// Number of these features.
        changed: u64,
    },
    /// The store has a page or a list that geoclaim has not written, at a place where it would write one.
    #[non_exhaustive]
    ForeignPage {
        /// Its path in the store.
        path: String,
    },
    /// A page or a download of a dataset could not be written.
    #[non_exhaustive]
    SiteBehind {
        /// Why.
        cause: String,
    },
    /// The format of a new download cannot hold some values as they are.
    #[non_exhaustive]
    DownloadDiffers {
        /// Its path in the store.
        path: String,
        /// What has become of the values.
        cause: String,
    },
    /// The topic of a dataset had records of another writer, which a push has overruled.
    #[non_exhaustive]
    ForeignRecords {
        /// Number of features that they had changed.
        features: u64,
    },
    /// The source offers an older release than the copy has, probably from a cache. The copy stays.
    #[non_exhaustive]
    StaleSource {
        /// Number of the release that the source offers.
        offered: u64,
        /// Number of the release of the copy.
        held: u64,
    },
    /// A pull has made an empty layer, or has deleted its last rows.
    #[non_exhaustive]
    EmptyLayer {
        /// Name of the layer.
        layer: String,
        /// Number of its release.
        release: u64,
    },
    /// A pull that keeps running has failed, and tries again.
    #[non_exhaustive]
    NotPulled {
        /// Why.
        cause: String,
    },
    /// Features have changed, but their versions have not grown.
    #[non_exhaustive]
    HiddenChanges {
        /// Number of these features.
        features: u64,
        /// Id of the first.
        example: String,
    },
    /// Another publisher sends the whole dataset, and the job waits for its end.
    WaitingForPublisher,
    /// Another consumer loads the state into the sink, and the job waits for its end.
    WaitingForLoad,
    /// An open transaction of another producer hides the end of a topic, and the job waits for it.
    #[non_exhaustive]
    WaitingForTransaction {
        /// Name of the topic.
        topic: String,
        /// Number of records from the start of the transaction on.
        records: u64,
    },
    /// The consumer has compared its copy with the state of the topic, and made it equal.
    #[non_exhaustive]
    Loaded {
        /// Number of features that were written.
        applied: u64,
        /// Number of features that were removed or marked.
        left: u64,
        /// Bytes of the snapshot that were downloaded.
        snapshot_bytes: u64,
    },
    /// A comparison of the copy with the state is due, but the snapshot is damaged or cannot be read.
    #[non_exhaustive]
    NotCompared {
        /// What has failed.
        cause: String,
    },
    /// The copy may differ from the published state, and the consumer cannot make it equal.
    #[non_exhaustive]
    IncompleteCopy {
        /// Why.
        cause: CopyGap,
    },
    /// The output topic has lost records, so the consumer passes on a deletion for every event outside
    /// its areas.
    ForgetfulOutput,
    /// The consumer cannot note in the store with which areas it writes its output topic.
    #[non_exhaustive]
    UnwatchedOutput {
        /// Error of the store.
        cause: String,
    },
    /// A job whose sink cannot be compared cannot note its group in the store.
    #[non_exhaustive]
    UnnotedGroup {
        /// Error of the store.
        cause: String,
    },
    /// A sink of the caller gets every event, although the caller has not chosen that with `ConsumeJob::ordered`.
    UnorderedSink,
    /// The group has had another selection, so its sink gets the features that enter and those that leave.
    SelectionMoved,
    /// The job cannot promise that its handler gets only winning changes, and all removals.
    #[non_exhaustive]
    WeakOrdering {
        /// Why, and what to do.
        cause: String,
    },
    /// A push has made the first release of a dataset.
    #[non_exhaustive]
    NewDataset {
        /// Name of the dataset.
        name: String,
    },
    /// The ids of a new dataset are numbers that the caller has not chosen, and that an export can give anew.
    #[non_exhaustive]
    NumberedIds {
        /// Name that the numbers have in the source, such as `fid`.
        key: Option<String>,
        /// Names of the tables with such ids; none if the whole input is one table.
        tables: Vec<String>,
    },
    /// A dataset has got its first release of a format that earlier versions of geoclaim cannot read.
    #[non_exhaustive]
    Upgraded {
        /// Name of the dataset.
        name: String,
        /// Number of that release.
        release: u64,
    },
    /// A destination cannot hold some values of a column as they are.
    #[non_exhaustive]
    ValuesChanged {
        /// The destination, such as `the topic`.
        place: String,
        /// The column, and what becomes of its values.
        loss: String,
    },
    /// A GeoPackage is right, but only together with its write-ahead log. A copy of the file alone is not.
    #[non_exhaustive]
    LogRemains {
        /// Path of the file.
        file: String,
        /// Why the log remains, and what to do.
        cause: String,
    },
    /// A pull has a name of a dataset for one run, and leaves the other layers of the copy as they are.
    #[non_exhaustive]
    OtherLayers {
        /// Layer that it pulls.
        layer: String,
        /// Layers that it does not update.
        others: Vec<String>,
    },
    /// The input has tables that the dataset does not know, and that are not released.
    #[non_exhaustive]
    OtherTables {
        /// Their names.
        names: Vec<String>,
    },
    /// The source of a new dataset has descriptions, which are released only on request.
    #[non_exhaustive]
    Undescribed {
        /// What it has, such as `styles`.
        kinds: Vec<String>,
    },
    /// A style or a document of the source is not released.
    #[non_exhaustive]
    DescriptionLeftOut {
        /// Name of its table; empty for the only one of a dataset.
        table: String,
        /// What it is, and why.
        cause: String,
    },
    /// A layer lacks a description of its release, or a part of one.
    #[non_exhaustive]
    DescriptionDiffers {
        /// Name of the layer.
        layer: String,
        /// What it lacks, and why.
        cause: String,
    },
    /// A pull keeps values of the user's own columns [aside](crate::PullJob::list_set_aside).
    #[non_exhaustive]
    OwnValuesAside {
        /// Name of the layer.
        layer: String,
        /// Number of the values.
        count: u64,
        /// Whether their features are back, and the layer refuses the values.
        are_rejected: bool,
    },
    /// A pull has given a layer the new name of its table.
    #[non_exhaustive]
    LayerRenamed {
        /// Name that it had.
        former: String,
        /// Name that it has now.
        layer: String,
    },
    /// A pull has dropped a foreign key between its layers, or no longer vouches for it.
    #[non_exhaustive]
    ForeignKeyChanged {
        /// The key, and what has happened to it.
        cause: String,
    },
    /// A pull must change the definition of a table, and waits for the transactions that use it.
    #[non_exhaustive]
    WaitingForLock {
        /// Name of the layer.
        layer: String,
        /// Sessions of these transactions.
        holders: String,
    },
    /// Features differ from the state, but have an event id that they have had before. They count as
    /// retries, and change nothing.
    #[non_exhaustive]
    ReusedEventIds {
        /// Number of these features.
        features: u64,
        /// Id of the first.
        example: String,
    },
    /// A file looks like a download, but nothing proves that geoclaim has written it.
    #[non_exhaustive]
    UnknownDownload {
        /// Its path in the store.
        path: String,
    },
    /// A dataset keeps its old releases for less than a day.
    #[non_exhaustive]
    BriefRetention {
        /// Name of the dataset.
        dataset: String,
        /// The time, in words.
        time: String,
    },
    /// A dataset may have lost its retention, so all its releases stay.
    #[non_exhaustive]
    RetentionUnknown {
        /// Name of the dataset.
        dataset: String,
    },
    /// The content of some rows of a layer has moved to other numbers, and the user's values have stayed with the numbers.
    #[non_exhaustive]
    RowsExchanged {
        /// Name of the layer.
        layer: String,
        /// Number of these rows.
        count: u64,
    },
    /// A router has made a regional topic equal to its source, as after a change of its area.
    #[non_exhaustive]
    RouteRenewed {
        /// Name of the regional topic.
        topic: String,
        /// Number of features that it has got.
        sent: u64,
        /// Number of features that it has lost.
        removed: u64,
    },
    /// A regional topic does not get all changes of its source.
    #[non_exhaustive]
    Routing {
        /// Why, and what to do.
        cause: String,
    },
    /// A sweep of a whole store has left a folder alone, because it has only releases of another dataset.
    #[non_exhaustive]
    BackupKept {
        /// Name of the folder.
        folder: String,
        /// Name of the other dataset.
        dataset: String,
    },
    /// A sweep has met damage that has not stopped it.
    #[non_exhaustive]
    StoreDamage {
        /// What is damaged, and what the sweep has done about it.
        cause: String,
    },
    /// A release withholds tables or columns that older releases still have.
    #[non_exhaustive]
    StillInOlderReleases {
        /// A phrase for each.
        names: Vec<String>,
    },
    /// A rollback has left some things as the latest release had them.
    #[non_exhaustive]
    NotRestored {
        /// Which ones, and why.
        cause: String,
    },
    /// The latest release of an earlier version of geoclaim shows what a release before it has withheld.
    #[non_exhaustive]
    NoLongerWithheld {
        /// Number of that release.
        release: u64,
        /// A phrase for each table or column.
        names: Vec<String>,
    },
    /// The ids of a table are not those that the caller may expect.
    #[non_exhaustive]
    UnexpectedIds {
        /// Name of the table; empty if the whole input is this table.
        table: String,
        /// What they are, and how to get others.
        cause: String,
    },
}

/// Why a sink lacks events that its consumer group has read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Shortfall {
    /// The sink has not read the topic yet.
    NewSink,
    /// The sink has no bookmarks in the topic, but other data, as from an earlier release.
    NoBookmarks,
    /// The sink was filled with other areas, or with other clipping.
    NewAreas,
    /// The sink was restored from a backup, another sink uses the same group, or a replay with other
    /// areas has changed it.
    OlderSink,
}

/// Why a copy may differ from the published state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CopyGap {
    /// A plain topic has deleted records that the copy has not read.
    ExpiredRecords,
    /// The copy must be compared with the state, but that is incomplete.
    IncompleteState,
    /// Features were dead-lettered, or refused by the sink.
    FailedFeatures,
    /// The sink has this number of rows from an earlier release, which the state does not know.
    UnknownRows(u64),
    /// The topic must have snapshots, but the store has none.
    LostSnapshots,
    /// The consumer has missed deletions that the state no longer remembers.
    ForgottenDeletions,
    /// Other members of the consumer group write their events to another sink.
    SharedGroup,
    /// The sink cannot be compared with the state, and has had records that the topic has lost.
    LostRecords,
}

/// How an incomplete state becomes complete.
pub(crate) const COMPLETING: &str = "publish the whole dataset and delete missing features";

impl fmt::Display for CopyGap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&match self {
            Self::ExpiredRecords => format!("the topic has deleted events that this copy has not read, and keeps no state; write a snapshot (geoclaim snapshot), then {COMPLETING}; or, as with a lifecycle rule on the bucket, publish all features again, and consume into a new sink"),
            Self::IncompleteState => format!("the topic was recreated, or has lost events that no snapshot has; {COMPLETING}"),
            Self::FailedFeatures => "features could not be applied, and the log has the reasons; remove these causes, such as a damaged body, a limit or another owner of their rows, and the next run applies them".to_owned(),
            Self::LostSnapshots => format!("the store has no snapshot of the topic, and its events alone are not enough; check the address of the store; if the snapshots are lost, write one (geoclaim snapshot), then {COMPLETING}"),
            Self::ForgottenDeletions => "the group has missed deletions that are more than 35 days old, and the topic has forgotten them; begin anew, with a new group and without the features that you have".to_owned(),
            Self::LostRecords => "the topic was recreated or truncated after the group had read it, so removals can be missing; begin anew, with a new group and without the features that you have".to_owned(),
            Self::SharedGroup => Setting::Group.after("other consumers of the group write a part of the events to another sink; give each copy its own group"),
            Self::UnknownRows(rows) => format!("it has {rows} rows of an earlier release that the topic does not know; unless another topic fills this layer, remove them with a repair (geoclaim verify --repair)"),
        })
    }
}

impl Notice {
    /// Returns the notice about a changed file of areas.
    pub fn of_reload(file: &Path, reload: Reload) -> Self {
        let file = file.display().to_string();
        match reload {
            Reload::Loaded(areas) => Self::AreasLoaded { file, areas },
            Reload::Kept(cause) => Self::AreasKept { file, cause },
        }
    }

    /// Returns the name of a notice that explains why a consumer's result can be smaller than
    /// expected. JSON reports list these names. Returns `None` for other notices.
    pub fn reason(&self) -> Option<&'static str> {
        Some(match self {
            Self::AlreadyRead { .. } => "already_read",
            Self::EmptyTopic => "empty_topic",
            Self::ReadByOthers { .. } => "read_by_others",
            Self::NothingInAreas { .. } => "nothing_in_areas",
            Self::DeletedEvents { .. } => "deleted_events",
            Self::EmptyOutput => "empty_output",
            Self::OldAreas => "new_areas",
            Self::IncompleteCopy { .. } => "incomplete_copy",
            _ => return None,
        })
    }

    /// Returns the owners that [`Notice::OtherOwners`] names; none for other notices.
    pub fn other_owners(&self) -> &[SinkOwner] {
        match self {
            Self::OtherOwners { owners } => owners,
            _ => &[],
        }
    }

    #[cfg(any(feature = "kafka", feature = "gpkg"))]
    pub(crate) fn upgraded(name: &str, release: u64) -> Self {
        let name = name.to_owned();
        Self::Upgraded { name, release }
    }

    /// Returns a notice for each of the losses of a destination.
    #[doc(hidden)]
    pub fn of_losses(place: &str, losses: Vec<String>) -> impl Iterator<Item = Self> {
        losses.into_iter().map(move |loss| Self::ValuesChanged {
            place: place.to_owned(),
            loss,
        })
    }

    /// Returns whether a person should act. Other notices only say what the job does.
    pub fn is_warning(&self) -> bool {
        !matches!(
            self,
            Self::AlreadyRead { .. }
                | Self::ReadingAgain { .. }
                | Self::AreasLoaded { .. }
                | Self::SelectionTaken { .. }
                | Self::SelectionMoved
                | Self::WaitingForGroup { .. }
                | Self::JoinedGroup { .. }
                | Self::CreatingTopic { .. }
                | Self::NewDataset { .. }
                | Self::NumberedIds { .. }
                | Self::Undescribed { .. }
                | Self::ForeignPage { .. }
                | Self::PlainTopic
                | Self::WaitingForPublisher
                | Self::WaitingForLoad
                | Self::WaitingForLock { .. }
                | Self::WaitingForTransaction { .. }
                | Self::Loaded { .. }
                | Self::RouteRenewed { .. }
        )
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const REPLAY: &str = "read the topic once from its start";
        let replay = |text: String| Setting::Replay.after(text);
        f.write_str(&match self {
            Self::AlreadyRead { group, events: 0 } => format!("nothing new: group {group} has read all events before"),
            Self::AlreadyRead { group, events } => replay(format!("nothing new: group {group} has read all {events} events before; a replay reads them again")),
            Self::EmptyTopic => "the topic has no events yet; publish some, or check its name".to_owned(),
            Self::ReadByOthers { group } => format!("no events for this consumer: others of group {group} read all partitions"),
            Self::NothingInAreas { areas: 1 } => "no feature is in the area".to_owned(),
            Self::NothingInAreas { areas } => format!("no feature is in any of the {areas} areas"),
            Self::DeletedEvents { events } => format!("Kafka has deleted {events} older events of the topic, which this consumer cannot read; if features are missing, publish them again"),
            Self::EmptyOutput => replay(format!("the output topic has no features yet; if it is new, {REPLAY} to load those that were published before")),
            Self::OldAreas => "the areas or the clipping have changed, and features whose events Kafka has deleted stay as the old areas had them; publish them again".to_owned(),
            Self::ReadingAgain { cause, events } => {
                let cause = match cause {
                    Shortfall::NewSink => "the sink is new",
                    Shortfall::NoBookmarks => "the sink does not know its position in the topic yet",
                    Shortfall::NewAreas => "the areas or the clipping have changed",
                    Shortfall::OlderSink => "the sink is behind its consumer group",
                };
                let what = if *events == 1 { "event" } else { "events" };
 format!("{cause}; reading {events} {what} again")
            }
            Self::AreasLoaded { file, areas } => format!("loaded {areas} areas from {file}"),
            Self::AreasKept { file, cause } => format!("cannot reload areas from {file}: {cause}; keeping the previous areas"),
            Self::SelectionTaken { areas } => format!("following a new selection with {areas} areas"),
            Self::SelectionKept { cause } => format!("cannot change the selection: {cause}; keeping the previous one"),
            Self::OtherOwners { owners } => {
                let each = owners.iter().map(|owner| format!("{owner} (to remove them: {})", owner.removal));
                Setting::Layer.after(format!("the layer also has other owners: {}; if such an owner is meant, use its group; if this run is the one that does not belong here, give it its own layer", Vec::from_iter(each).join("; ")))
            }
            Self::SharedGeoPackage { file, consumer } => Setting::Layer.after(format!("{file} also has features of the consumer {consumer}; consumers replace and delete the rows of each other, so give each one its own file or layer")),
            Self::WaitingForGroup { group, cause: Some(cause) } => format!("waiting for consumer group {group}: {cause}"),
            Self::WaitingForGroup { group, .. } => format!("waiting for consumer group {group} to assign the partitions"),
            Self::JoinedGroup { group, after } => format!("consumer group {group} has assigned the partitions after {} s", after.as_secs()),
            Self::SmallDeadLetterTopic { topic, bytes, needed_bytes } => format!("topic {topic} accepts records of {bytes} bytes; the largest envelopes do not fit with their headers and would lose their value; set its max.message.bytes to {needed_bytes}"),
            Self::NoDeadLetterTopic { topic } => Setting::DeadLetterTopic.after(format!("topic {topic} does not exist; if dead letters go elsewhere, name their topic")),
            Self::CreatingTopic { topic, partitions } => format!("creating the topic {topic} with {partitions} partitions, as the input has"),
            Self::UnregisteredTopic { topic, cause } => Setting::AlsoTopics.after(format!("cannot register the topic {topic} in the store: {cause}; name it to each sweep")),
            Self::LargeDeletion { deleted, existing } => Setting::MaxDelete.after(format!("deleting {deleted} of {existing} features, because the input lacks them; if it was not whole, publish the whole input, and set a limit")),
            Self::PipedDeletion { deleted } => {
                let what = if *deleted == 1 { "feature" } else { "features" };
                format!("the input lacks {deleted} {what} of the dataset, and a pipe cannot prove that it is complete; write it into a file, and push that only if its writer succeeds")
            }
            Self::Input(note) => note.to_string(),
            Self::MissingPages { cause } => format!("{cause}; the other features are not published"),
            Self::UnreadableState { cause } => format!("cannot list the snapshots of the topic: {cause}; allow this client to list and read the folder state/ of the store"),
            Self::DamagedSnapshot { cause } => format!("{}; using the snapshot before it", cause.split(';').next().unwrap_or_default()),
            Self::PlainTopic => "the topic keeps no state, so all features are sent; after a snapshot (geoclaim snapshot), only changes are".to_owned(),
            Self::IncompleteState => Setting::DeleteMissing.after(format!("the state may lack features, because the topic was recreated or has lost events that no snapshot has; until it is complete, all features are sent, and no new copy is right; {COMPLETING}")),
            Self::NoSnapshot { cause } => format!("a snapshot is due, but was not written: {cause}"),
            Self::BriefRetention { dataset, time } => format!("old releases of {dataset} are kept for only {time}; the unit m means minutes, so write mo for months, or y for years"),
            Self::RetentionUnknown { dataset } => format!("all releases of {dataset} stay, because its retention may have been lost with releases/{dataset}/settings.json; restore that file, or push once with the retention that it shall have, which is 30d by default"),
            Self::BackupKept { folder, dataset } => format!("releases/{folder} keeps all its releases and their old values, because it looks like a backup of {dataset}; move the backup out of the store, or sweep each dataset by its name"),
            Self::StoreDamage { cause } | Self::Routing { cause } => cause.clone(),
            Self::RowsExchanged { layer, count } => format!("in the layer {layer:?}, the content of {count} rows now has other numbers, and your own values have stayed with the numbers; if the publisher numbers the rows anew, check these values, and ask for ids from a column"),
            Self::RouteRenewed { topic, sent, removed } => format!("compared topic {topic} with the source: sent {sent} features, and removed {removed}"),
            Self::NotCleaned { cause } => format!("the events are published, but old data stay in the directory: {cause}"),
            Self::MaybeRenumbered { changed } => Setting::IdRule.after(format!("{changed} features have changed, which is most of their table, and their ids are the numbers of the rows; if the source has numbered them anew, own values in copies are now at other features, so roll back, and take the ids from a column")),
            Self::ForeignPage { path } => format!("{path} in the store stays as it is, because geoclaim has not written it or it was edited; delete it to get that of geoclaim"),
            Self::UnknownDownload { path } => format!("{path} in the store stays, because it belongs to no kept release; if it is an old download, it can have withheld values, so delete it; if it is yours, rename it"),
            Self::SiteBehind { cause } => format!("the release is in the store, but a page or a download lacks it until the next push: {cause}"),
            Self::DownloadDiffers { path, cause } => format!("the download {path} differs from its release: {cause}"),
            Self::ForeignRecords { features } => format!("another writer has changed features in the topic of this dataset: {features}; they have the values of the release again; stop that writer"),
            Self::StaleSource { offered, held } => format!("the source offers release {offered}, which is older than release {held} of the copy, so the copy stays; check its cache"),
            Self::StillInOlderReleases { names } => format!("older releases still have {}, and each reader of the store can get them; to erase all older releases, sweep this dataset with --keep-releases 1 --delete", names.join(", ")),
            Self::NotRestored { cause } => format!("the rollback does not restore {cause}"),
            Self::NoLongerWithheld { release, names } => format!("the dataset shows {}, which release {release} withheld; if that is a mistake, leave them out again, and erase the older releases", names.join(", ")),
            Self::UnexpectedIds { table, cause } if table.is_empty() => cause.clone(),
            Self::UnexpectedIds { table, cause } => format!("in the table {table:?}, {cause}"),
            Self::OtherTables { names } => Setting::AddTables.after(format!("the input also has the tables {names:?}, which the dataset does not know, and which are not released; to release one, add it")),
            Self::Undescribed { kinds } => Setting::Describe.after(format!("the source also has {}, which the copies get only on request", kinds.join(", "))),
            Self::DescriptionLeftOut { table, cause } if table.is_empty() => format!("{cause}, and is not released"),
            Self::DescriptionLeftOut { table, cause } => format!("in the table {table:?}, {cause}, and is not released"),
            Self::DescriptionDiffers { layer, cause } => format!("the layer {layer:?} differs from its source: {cause}"),
            Self::OwnValuesAside { layer, count, are_rejected: false } => format!("the layer {layer:?} has set aside {count} of your own values, until their features return"),
            Self::OwnValuesAside { layer, count, are_rejected: true } => format!("the layer {layer:?} keeps {count} of your own values aside, because a constraint, a trigger or the type of their column refuses them; each pull tries again"),
            Self::LayerRenamed { former, layer } => format!("the layer {former:?} is {layer:?} now, because its table has another name"),
            Self::ForeignKeyChanged { cause } => cause.clone(),
            Self::NewDataset { name } => format!("created the dataset {name}, which the store did not have"),
            Self::Upgraded { name, release } => format!("release {release} of {name} has format 2, which earlier versions of geoclaim cannot read; upgrade each program that pulls, consumes or sweeps it"),
            Self::ValuesChanged { place, loss } => format!("{place} differs from its source: {loss}"),
            Self::NumberedIds { key, tables } => {
                let ids = key.as_ref().map_or_else(|| "numbers in no column".to_owned(), |it| format!("the numbers of the key {it:?}"));
                let place = if tables.is_empty() { String::new() } else { format!(" in the tables {tables:?}") };
                Setting::IdRule.after(format!("the ids{place} are {ids}; if the next export numbers its rows anew, each feature changes, so then take the ids from a column"))
            }
            Self::LogRemains { file, cause } => format!("{file} is not whole without its log {file}-wal, so do not copy it alone: {cause}, and run the command again"),
            Self::OtherLayers { layer, others } => format!("pulling only the layer {layer:?}, whose dataset GEOCLAIM_TOPIC or a settings file names; not updated: {}; without that setting, each layer follows its own source", others.join(", ")),
            Self::WaitingForLock { layer, holders } => format!("waiting to change the table {layer:?}, which {holders} uses in an open transaction; readers go on meanwhile"),
            Self::EmptyLayer { layer, release } => format!("the layer {layer:?} is empty, because no feature of release {release} is selected; check its filter and its areas: a box is WEST,SOUTH,EAST,NORTH, in degrees"),
            Self::NotPulled { cause } => format!("the copy is not current, and the pull is repeated: {cause}"),
            Self::HiddenChanges { features, example } => format!("copies ignore the changes of features whose version is not above the highest one ever published: {features}, such as {example:?}; raise the versions above it, or publish without versions"),
            Self::ReusedEventIds { features, example } => format!("copies ignore the changes of features whose event id was published before: {features}, such as {example:?}; give each change a new event id"),
            Self::WaitingForPublisher => "waiting for another publisher of the whole dataset".to_owned(),
            Self::WaitingForLoad => "waiting for another consumer that loads the state into the sink, or was killed in the last five seconds".to_owned(),
            Self::WaitingForTransaction { topic, records } => format!("waiting for an open transaction of another producer, which hides {records} records of topic {topic}"),
            Self::Loaded { applied, left, .. } => format!("compared the copy with the state of the topic: {applied} written, {left} removed"),
            Self::NotCompared { cause } => format!("the copy follows the events, but is not compared with the state: {cause}"),
            Self::IncompleteCopy { cause } => format!("the copy is not complete: {cause}"),
            Self::ForgetfulOutput => "the output topic has deleted records, so the consumer does not know its features, and passes on a deletion for every event outside the areas; let the output topic keep a complete state (geoclaim snapshot)".to_owned(),
            Self::UnwatchedOutput { cause } => format!("cannot note the areas of the output topic in the store: {cause}; allow this consumer to write to the folder topics/, or replay the topic after each change of the areas"),
            Self::UnorderedSink => "the sink also gets late and repeated events, and can miss removals; call `ordered(true)` on the job to get only the changes that win, or `ordered(false)` to keep every event".to_owned(),
            Self::SelectionMoved => "the group has had other areas, another filter or other clipping; passing on the features that enter and leave".to_owned(),
            Self::WeakOrdering { cause } => format!("the sink can end with outdated or removed features: {cause}"),
            Self::UnnotedGroup { cause } => format!("cannot note the group in the store: {cause}; allow this client to write to the folder topics/, or use a new group after other areas, a recreated topic, an unfinished first run or a pause of a week"),
            Self::LocalStore { directory } => format!("large features go to the local directory {directory}; consumers on other machines need access to it"),
        })
    }
}

/// Function that receives each notice.
pub(crate) type NoticeHandler = Arc<dyn Fn(&Notice) + Send + Sync>;

/// Logs a notice.
pub(crate) fn log(notice: &Notice) {
    match notice.is_warning() {
        true => tracing::warn!("{notice}"),
        false => tracing::info!("{notice}"),
    }
}

/// Notices of one job.
#[derive(Clone)]
pub(crate) struct NoticeList {
    handler: NoticeHandler,
    given: Arc<Mutex<Vec<Notice>>>,
}

/// Maximum number of notices that a job keeps. A consumer can run for years.
const MAX_KEPT: usize = 100;

impl NoticeList {
    pub(crate) fn new(handler: NoticeHandler) -> Self {
        Self {
            handler,
            given: Arc::default(),
        }
    }

    /// Passes a notice to the handler, and keeps it for the result.
    pub(crate) fn give(&self, notice: Notice) {
        (self.handler)(&notice);
        let mut given = self.given.lock();
        if given.len() < MAX_KEPT {
            given.push(notice);
        }
    }

    /// Returns the notices so far.
    pub(crate) fn all(&self) -> Vec<Notice> {
        self.given.lock().clone()
    }
}

impl fmt::Debug for NoticeList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.all()).finish()
    }
}
