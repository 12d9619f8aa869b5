//! The sentence of each notice.

use std::fmt;

use geoclaim_common::{
    Message, Setting, ToMessage,
    columns::column_option,
    text::{counted, ranges},
};

use super::{
    Notice,
    gap::{COMPLETING, Shortfall},
};
use crate::base::owner::group_options;

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const REPLAY: &str = "read the topic once from its start";
        let replay = |text: Message| Setting::Replay.after(text);
        let message: Message = match self {
            Self::OfTopic { topic, notice } => message!("{topic}: {notice}"),
            Self::AlreadyRead { group, events: 0 } => message!("nothing new: group {group} has read all events before"),
            Self::AlreadyRead { group, events } => replay(message!("nothing new: group {group} has read the topic's {} before; a replay reads the topic again", counted(events, "event", "events"))),
            Self::EmptyTopic => "the topic has no events yet; publish some, or check its name".into(),
            Self::ReadByOthers { group } => message!("no events for this consumer: others of group {group} read all partitions"),
            Self::NothingInAreas { areas: 1 } => "no feature is in the area".into(),
            Self::NothingInAreas { areas } => message!("no feature is in any of the {areas} areas"),
            Self::NothingMatches => "no feature in the areas matches the filter".into(),
            Self::DeletedEvents { events } => message!("Kafka has deleted {events} older events of the topic, which this consumer cannot read; if features are missing, publish them again"),
            Self::EmptyOutput => replay(message!("the output topic has no features yet; if it is new, {REPLAY} to load those that were published before")),
            Self::OldAreas => "the areas or the clipping have changed, and features whose events Kafka has deleted stay as the old areas had them; publish them again".into(),
            Self::ReadingAgain { cause, events } => {
                let cause = match cause {
                    Shortfall::NewSink => "the sink is new",
                    Shortfall::NoBookmarks => "the sink does not know its position in the topic yet",
                    Shortfall::NewAreas => "the areas or the clipping have changed",
                    Shortfall::OlderSink => "the sink is behind its consumer group",
                };
                message!("{cause}; reading {} again", counted(events, "event", "events"))
            }
            Self::AreasLoaded { file, areas } => message!("loaded {} from {file}", counted(areas, "area", "areas")),
            Self::AreasKept { file, cause } => message!("cannot reload areas from {file}: {cause}; keeping the previous areas"),
            Self::SelectionTaken { areas } => message!("following a new selection with {}", counted(areas, "area", "areas")),
            Self::SelectionKept { cause } => message!("cannot change the selection: {cause}; keeping the previous one"),
            Self::OtherOwners { owners } => {
                let groups = group_options(owners.iter().map(|owner| &*owner.consumer));
                let removals: Vec<_> = owners.iter().map(|owner| &*owner.removal).collect();
                let owners: Vec<_> = owners.iter().map(ToString::to_string).collect();
                Setting::Layer.after(message!("the layer also has other owners: {}; if such an owner is meant, give its topic, its areas and{groups}; if one is no longer needed, remove it with its rows ({}); if this run is the one that does not belong here, give it its own layer", owners.join(", "), removals.join(" or ")))
            }
            Self::WaitingForGroup { group, cause: Some(cause) } => message!("waiting for consumer group {group}: {cause}"),
            Self::WaitingForGroup { group, .. } => message!("waiting for consumer group {group} to assign the partitions"),
            Self::JoinedGroup { group, after } => message!("consumer group {group} has assigned the partitions after {} s", after.as_secs()),
            Self::SmallDeadLetterTopic { topic, bytes, needed_bytes } => message!("topic {topic} accepts records of {bytes} bytes; the largest envelopes do not fit with their headers and would lose their value; set its max.message.bytes to {needed_bytes}"),
            Self::NoDeadLetterTopic { topic } => Setting::DeadLetterTopic.after(message!("topic {topic} does not exist; if dead letters go elsewhere, name their topic")),
            Self::CreatingTopic { topic, partitions: 1 } => message!("creating the topic {topic} with 1 partition"),
            Self::CreatingTopic { topic, partitions } => message!("creating the topic {topic} with {partitions} partitions"),
            Self::UnregisteredTopic { topic, cause } => Setting::AlsoTopics.after(message!("cannot register the topic {topic} in the store: {cause}; name it to each sweep")),
            Self::PipedDeletion { deleted } => {
                let features = counted(deleted, "feature", "features");
                message!("the input lacks {features} of the dataset, and a pipe cannot prove that it is complete; write it into a file, and push that only if its writer succeeds")
            }
            Self::Input(note) => note.to_string().into(),
            Self::MissingPages { cause } => message!("{cause}; the other features are not published"),
            Self::UnreadableState { cause } => message!("cannot list the snapshots of the topic: {cause}; allow this client to list and read the folder state/ of the store"),
            Self::DamagedSnapshot { cause } => message!("{cause}; using the snapshot before it"),
            Self::PlainTopic => "the topic keeps no state, so all features are sent; after a snapshot (geoclaim snapshot), only changes are".into(),
            Self::FeedWithoutState => "the topic keeps no state, so a new copy lacks each feature whose record the broker has deleted; remove any lifecycle rule of the bucket, run geoclaim snapshot, and restart this publisher".into(),
            Self::IncompleteState => Setting::DeleteMissing.after(message!("the state may lack features, because the topic was recreated or has lost events that no snapshot has; until it is complete, all features are sent, and no new copy is right; {COMPLETING}")),
            Self::NoSnapshot { cause } => message!("a snapshot is due, but was not written: {cause}"),
            Self::BriefRetention { dataset, time } => message!("old releases of {dataset} are kept for only {time}; to keep them for months, push with a retention such as 6mo"),
            Self::RetentionUnknown { dataset } => message!("all releases of {dataset} stay, because its retention may have been lost with releases/{dataset}/settings.json; restore that file, or push once with the retention that it shall have, which is 30d by default"),
            Self::BackupKept { folder, dataset } => message!("releases/{folder} keeps all its releases and their old values, because it looks like a backup of {dataset}; move the backup out of the store, or sweep each dataset by its name"),
            Self::StoreDamage { cause } | Self::Routing { cause } => cause.to_message(),
            Self::EditsSetAside { layer, count } => message!("the layer {layer:?} was edited by hand, and has the publisher's rows again; it has set aside {}; keep your own values in columns that you add, and your own features in another layer", counted(count, "edited value", "edited values")),
            Self::GapClosed => "this consumer is no longer incomplete".into(),
            Self::RoutedAgain => "the router has the areas again, and the features that were missing follow in the topic".into(),
            Self::RouterBehind { source, records } => message!("the router has yet to read {} of topic {source}; waiting for it", counted(records, "record", "records")),
            Self::RouteRenewed { topic, sent, removed } => message!("compared topic {topic} with the source: sent {}, and removed {removed}", counted(sent, "feature", "features")),
            Self::NotCleaned { cause } => message!("the events are published, but old data stay in the directory: {cause}"),
            Self::MaybeRenumbered { changed } => Setting::IdRule.after(message!("{changed} features have changed, which is most of their table, and their ids are the numbers of the rows; if the source has numbered them anew, references to these ids now mean other features, so roll back, and take the ids from a column")),
            Self::ForeignPage { path } => message!("{path} in the store stays as it is, because geoclaim has not written it or it was edited; delete it to get that of geoclaim"),
            Self::UnknownDownload { path } => message!("{path} in the store stays, because it belongs to no kept release; if it is an old download, it can have withheld values, so delete it; if it is yours, rename it"),
            Self::SiteBehind { cause } => message!("the release is in the store, but a page or a download lacks it until the next push: {cause}"),
            Self::DownloadDiffers { path, cause } => message!("the download {path} differs from its release: {cause}"),
            Self::ForeignRecords { features } => message!("another writer has changed features in the topic of this dataset: {features}; they have the values of the release again; stop that writer"),
            Self::StaleSource { offered, held } => message!("the source offers release {offered}, which is older than release {held} of the copy, so the copy stays; check its cache"),
            Self::StillInOlderReleases { names, releases } => message!("older releases still have {}, and each reader of the store can get them from release {}; to erase all older releases, sweep this dataset with --keep-releases 1 --delete", names.join(", "), ranges(releases)),
            Self::ColumnChanged { change } => change.to_message(),
            Self::UndecidedColumns { table, columns, public } => message!("the columns {columns:?} are withheld, because they are new in a table that withholds others; if they are private, give --drop-columns {}; to publish them, run once with this choice of columns:\n  --columns {}", column_option(table, columns), column_option(table, &[&public[..], columns].concat())),
            Self::ColumnsWithheld { advice } => message!("this release and later ones withhold columns that the command does not name; {advice}"),
            Self::NotRestored { cause } => message!("the rollback does not restore {cause}"),
            Self::NoLongerWithheld { release, names } => message!("the dataset shows {}, which release {release} withheld; if that is a mistake, leave them out again, and erase the older releases", names.join(", ")),
            Self::UnexpectedIds { table, cause } if table.is_empty() => cause.to_message(),
            Self::UnexpectedIds { table, cause } => message!("in the table {table:?}, {cause}"),
            Self::OtherTables { names } => Setting::Tables.after(Setting::AddTables.after(message!("the input also has the tables {names:?}, which the dataset does not know, and which are not released; to release one, add it; to withhold them without this warning, name the public tables"))),
            Self::Undescribed { kinds } => Setting::Describe.after(message!("the source also has {}, which the copies get only on request", kinds.join(", "))),
            Self::DescriptionLeftOut { table, cause } if table.is_empty() => message!("{cause}, and is not released"),
            Self::DescriptionLeftOut { table, cause } => message!("in the table {table:?}, {cause}, and is not released"),
            Self::DescriptionDiffers { layer, cause } => message!("the layer {layer:?} differs from its source: {cause}"),
            Self::OwnValuesAside { layer, count, are_rejected: false } => message!("the layer {layer:?} has set aside {count} of your own values, until their features return"),
            Self::OwnValuesAside { layer, count, are_rejected: true } => message!("the layer {layer:?} keeps {count} of your own values aside, because a constraint, a trigger or the type of their column refuses them; each pull tries again"),
            Self::LayerRenamed { former, layer } => message!("the layer {former:?} is {layer:?} now, because its table has another name"),
            Self::ForeignKeyChanged { cause } => cause.to_message(),
            Self::NewDataset { name } => message!("created the dataset {name}, which the store did not have"),
            Self::Upgraded { name, release } => message!("release {release} of {name} has format 2, which earlier versions of geoclaim cannot read; upgrade each program that pulls, consumes or sweeps it"),
            Self::ValuesChanged { place, loss } => message!("{place} differs from its source: {loss}"),
            Self::NumberedIds { key, tables } => {
                let ids = key.as_ref().map_or_else(|| "numbers in no column".to_owned(), |key| format!("the numbers of the key {key:?}"));
                let in_tables = if tables.is_empty() { String::new() } else { format!(" in the tables {tables:?}") };
                Setting::IdRule.after(message!("the ids{in_tables} are {ids}; if the next export numbers its rows anew, each feature changes, so then take the ids from a column"))
            }
            Self::LogRemains { file, cause } => message!("{file} is not whole without its log {file}-wal, so do not copy it alone: {cause}, and run the command again"),
            Self::OtherLayers { layer, others } => message!("pulling only the layer {layer:?}, whose dataset GEOCLAIM_TOPIC or a settings file names; not updated: {}; without that setting, each layer follows its own source", others.join(", ")),
            Self::WaitingForLock { layer, holders } => message!("waiting to change the table {layer:?}, which {holders} uses in an open transaction; readers go on meanwhile"),
            Self::EmptyLayer { layer, release } => message!("the layer {layer:?} is empty, because no feature of release {release} is selected; check its filter and its areas: a box is WEST,SOUTH,EAST,NORTH, in degrees"),
            Self::NotPulled { cause } => message!("the copy is not current, and the pull is repeated: {cause}"),
            Self::HiddenChanges { features, example } => message!("copies ignore the changes of features whose version is not above the highest one ever published: {features}, such as {example:?}; raise the versions above it, or publish without versions"),
            Self::ReusedEventIds { features, example } => message!("copies ignore the changes of features whose event id was published before: {features}, such as {example:?}; give each change a new event id"),
            Self::WaitingForPublisher => "waiting for another publisher of the whole source".into(),
            Self::EraseWaits { cause } => message!("waiting {cause}"),
            Self::WaitingForLoad => "waiting for another consumer that loads the state into the sink, or was killed in the last five seconds".into(),
            Self::WaitingForTransaction { topic, records } => message!("waiting for an open transaction of another producer, which hides {} of topic {topic}", counted(records, "record", "records")),
            Self::Loaded { applied, left, .. } => message!("compared the copy with the state of the topic: {applied} written, {left} removed"),
            Self::NotCompared { cause } => message!("the copy follows the events, but is not compared with the state: {cause}"),
            Self::IncompleteCopy { cause } => message!("the copy is incomplete: {cause}"),
            Self::ForgetfulOutput => "the output topic has deleted records, so the consumer does not know its features, and passes on a deletion for every event outside the areas; let the output topic keep a complete state (geoclaim snapshot)".into(),
            Self::UnwatchedOutput { cause } => message!("cannot save the areas of the output topic in the store: {cause}; allow this consumer to write to the folder topics/, or replay the topic after each change of the areas"),
            Self::StoppedInRetry { feature_id, cause } => message!("stopped while retrying the feature {feature_id:?}: {cause}; later changes wait until the sink applies or rejects it"),
            Self::LateCalls { features } => message!("another member of the group has begun while this one still wrote, so this one can have overwritten newer changes of these features: {}", named_features(features)),
            Self::SelectionMoved => "the group has had other areas, another filter or other clipping; passing on the features that enter and leave".into(),
            Self::WeakOrdering { cause } => message!("the sink can end with outdated or removed features: {cause}"),
            Self::UnnotedGroup { cause } => message!("cannot save the checkpoint of the group in the store: {cause}; allow this client to write to the folder topics/, or use a new group after other areas, a recreated topic, an unfinished first run or a pause of a week"),
            Self::LocalStore { directory } => message!("large features go to the local directory {directory}; consumers on other machines need access to it"),
        };
        f.write_str(&message.sentence())
    }
}

/// Maximum number of features that one notice names.
const NAMED_FEATURES: usize = 1_000;

pub(crate) fn named_features(features: &[String]) -> String {
    match features.split_at_checked(NAMED_FEATURES) {
        Some((first, rest @ [_, ..])) => format!("{first:?}, and {} more", rest.len()),
        _ => format!("{features:?}"),
    }
}
