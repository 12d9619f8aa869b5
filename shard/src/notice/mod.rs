//! Notices: what a job wants a person to know, although it continues.
//!
//! This file lists them. `text` words them, `meaning` creates and classifies them, `gap` has the
//! reasons why a copy lacks events, and `list` delivers the notices of a job.

pub(crate) mod gap;
pub(crate) mod list;
mod meaning;
mod text;

use std::time::Duration;

use geoclaim_common::InputNote;

use crate::base::owner::SinkOwner;
pub(crate) use gap::COMPLETING;
pub(crate) use gap::RESYNCING;
pub use gap::{CopyGap, Shortfall};
pub(crate) use list::{NoticeHandler, NoticeList, log};
pub(crate) use text::named_features;

/// Something that a job wants a person to know, although the job continues.
///
/// `Display` gives a sentence. It can end with the names of [settings](crate::Setting) that help.
// The crate `geoclaim` can make only variants that are exhaustive. Those must get no further field.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Notice {
    /// A job for a template has a notice about one of its topics.
    #[non_exhaustive]
    OfTopic {
        /// Topic of the table.
        topic: String,
        /// What a job for that topic alone would say.
        notice: Box<Self>,
    },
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
    /// No feature in the areas matched the filter.
    NothingMatches,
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
    /// A push deletes features that a pipe lacks. A pipe cannot prove that it is complete.
    PipedDeletion {
        /// Number of these features.
        deleted: u64,
    },
    /// Something in the input was changed or left out.
    Input(InputNote),
    /// The input is only a part of a server's answer.
    MissingPages {
        /// What shows it.
        cause: String,
    },
    /// Envelopes go to Kafka, but their bodies to a directory of this machine.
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
    NoSnapshot {
        /// Why.
        cause: String,
    },
    /// A local directory has snapshots, records or bodies that it no longer needs, and keeps them.
    NotCleaned {
        /// Why.
        cause: String,
    },
    /// Most features of a table have changed, and its ids are the numbers of its rows.
    MaybeRenumbered {
        /// Number of these features.
        changed: u64,
    },
    /// The store has a page or a list that geoclaim has not written, at a path where it would write one.
    ForeignPage {
        /// Its path in the store.
        path: String,
    },
    /// A page or a download of a dataset could not be written.
    SiteBehind {
        /// Why.
        cause: String,
    },
    /// The format of a new download cannot hold some values as they are.
    DownloadDiffers {
        /// Its path in the store.
        path: String,
        /// What has become of the values.
        cause: String,
    },
    /// The topic of a dataset had records of another writer, which a push has overruled.
    ForeignRecords {
        /// Number of features that they had changed.
        features: u64,
    },
    /// The source offers an older release than the copy has, probably from a cache. The copy stays.
    StaleSource {
        /// Number of the release that the source offers.
        offered: u64,
        /// Number of the release of the copy.
        held: u64,
    },
    /// A pull has made an empty layer, or has deleted its last rows.
    EmptyLayer {
        /// Name of the layer.
        layer: String,
        /// Number of its release.
        release: u64,
    },
    /// A pull that keeps running has failed, and tries again.
    NotPulled {
        /// Why.
        cause: String,
    },
    /// Features have changed, but their versions have not grown.
    HiddenChanges {
        /// Number of these features.
        features: u64,
        /// Id of the first.
        example: String,
    },
    /// Another publisher sends the whole dataset, and the job waits for its end.
    WaitingForPublisher,
    /// An erase waits.
    EraseWaits {
        /// For what, and if that is known, for how long.
        cause: String,
    },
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
    /// The consumer cannot save in the store with which areas it writes its output topic.
    #[non_exhaustive]
    UnwatchedOutput {
        /// Error of the store.
        cause: String,
    },
    /// A job whose sink cannot be compared cannot save the checkpoint of its group in the store.
    #[non_exhaustive]
    UnnotedGroup {
        /// Error of the store.
        cause: String,
    },
    /// The group has had another selection, so its sink gets the features that enter and those that leave.
    SelectionMoved,
    /// The job cannot promise that its handler gets only winning changes, and all removals.
    #[non_exhaustive]
    WeakOrdering {
        /// Why, and what to do.
        cause: String,
    },
    /// The job has stopped while it retried a change. The next run begins with that change.
    #[non_exhaustive]
    StoppedInRetry {
        /// Id of the feature. For a sink that takes batches, the first one of the batch.
        feature_id: String,
        /// The last error of the handler or the sink.
        cause: String,
    },
    /// Calls of a handler have ended after another member had got their partition.
    #[non_exhaustive]
    LateCalls {
        /// Ids of the features whose later changes they can have overwritten.
        features: Vec<String>,
    },
    /// A push has made the first release of a dataset.
    NewDataset {
        /// Name of the dataset.
        name: String,
    },
    /// The ids of a new dataset are numbers that the caller has not chosen, and that an export can give anew.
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
    OtherLayers {
        /// Layer that it pulls.
        layer: String,
        /// Layers that it does not update.
        others: Vec<String>,
    },
    /// The input has tables that the dataset does not know, and that are not released.
    OtherTables {
        /// Their names.
        names: Vec<String>,
    },
    /// The source of a new dataset has descriptions, which are released only on request.
    Undescribed {
        /// What it has, such as `styles`.
        kinds: Vec<String>,
    },
    /// A style or a document of the source is not released.
    DescriptionLeftOut {
        /// Name of its table; empty for the only one of a dataset.
        table: String,
        /// What it is, and why.
        cause: String,
    },
    /// A layer lacks a description of its release, or a part of one.
    DescriptionDiffers {
        /// Name of the layer.
        layer: String,
        /// What it lacks, and why.
        cause: String,
    },
    /// A pull keeps values of the user's own columns aside.
    OwnValuesAside {
        /// Name of the layer.
        layer: String,
        /// Number of the values.
        count: u64,
        /// Whether their features are back, and the layer refuses the values.
        are_rejected: bool,
    },
    /// A pull has given a layer the new name of its table.
    LayerRenamed {
        /// Name that it had.
        former: String,
        /// Name that it has now.
        layer: String,
    },
    /// A pull has dropped a foreign key between its layers, or no longer guarantees that it holds.
    ForeignKeyChanged {
        /// The key, and what has happened to it.
        cause: String,
    },
    /// A pull must change the definition of a table, and waits for the transactions that use it.
    WaitingForLock {
        /// Name of the layer.
        layer: String,
        /// Sessions of these transactions.
        holders: String,
    },
    /// Features differ from the state, but have an event id that they have had before. They count as
    /// retries, and change nothing.
    ReusedEventIds {
        /// Number of these features.
        features: u64,
        /// Id of the first.
        example: String,
    },
    /// A file looks like a download, but nothing proves that geoclaim has written it.
    UnknownDownload {
        /// Its path in the store.
        path: String,
    },
    /// A dataset keeps its old releases for less than a day.
    BriefRetention {
        /// Name of the dataset.
        dataset: String,
        /// The time, in words.
        time: String,
    },
    /// A dataset may have lost its retention, so all its releases stay.
    RetentionUnknown {
        /// Name of the dataset.
        dataset: String,
    },
    /// A pull has undone manual edits in the publisher's columns, and has set their values aside.
    EditsSetAside {
        /// Name of the layer.
        layer: String,
        /// Number of the values.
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
    Routing {
        /// Why, and what to do.
        cause: String,
    },
    /// The [gap](Self::IncompleteCopy) that a job has reported is closed, or is now that of another member.
    GapClosed,
    /// The router has the areas of a running consumer again, after a [gap](CopyGap::UnroutedArea).
    RoutedAgain,
    /// The router of the regional topic has not read all of its source, and the job waits for that.
    #[non_exhaustive]
    RouterBehind {
        /// Topic that the router reads.
        source: String,
        /// Number of records that it has not read, also those for other regions.
        records: u64,
    },
    /// A sweep of a whole store has left a folder alone, because it has only releases of another dataset.
    BackupKept {
        /// Name of the folder.
        folder: String,
        /// Name of the other dataset.
        dataset: String,
    },
    /// A sweep or a push has met damage that has not stopped it.
    StoreDamage {
        /// What is damaged, and what the job has done about it.
        cause: String,
    },
    /// A release withholds tables or columns that older releases still have.
    StillInOlderReleases {
        /// A phrase for each.
        names: Vec<String>,
        /// Numbers of the kept releases that have one of them, in ascending order.
        releases: Vec<u64>,
    },
    /// A release or a copy gains or loses a column, or changes its type.
    ColumnChanged {
        /// Which column, and how.
        change: String,
    },
    /// A table that withholds columns has new ones. They are withheld too, until the user decides.
    UndecidedColumns {
        /// Name of the table; empty for the only one.
        table: String,
        /// Their names.
        columns: Vec<String>,
        /// The public columns.
        public: Vec<String>,
    },
    /// Later pushes withhold columns that the job has not named.
    ColumnsWithheld {
        /// Which ones, and how to release them.
        advice: String,
    },
    /// A rollback has left some things as the latest release had them.
    NotRestored {
        /// Which ones, and why.
        cause: String,
    },
    /// The latest release of an earlier version of geoclaim shows what a release before it has withheld.
    NoLongerWithheld {
        /// Number of that release.
        release: u64,
        /// A phrase for each table or column.
        names: Vec<String>,
    },
    /// The ids of a table are not those that the caller may expect.
    UnexpectedIds {
        /// Name of the table; empty if the whole input is this table.
        table: String,
        /// What they are, and how to get others.
        cause: String,
    },
    /// The topic of a feed keeps no state, so the broker's retention deletes features for good.
    FeedWithoutState,
}
