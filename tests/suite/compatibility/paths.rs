//! Each path that the crate `geoclaim` had in the release. The suite does not compile if one is
//! lost. cargo-semver-checks cannot see them, because they are re-exports from other crates.
//!
//! Written by `tests/compatibility/record-paths`.
#![allow(unused_imports, deprecated)]

use geoclaim::areas::watch::{self as _, Reload as _, watch as _, watch_with as _};
use geoclaim::areas::{
    self as _, Area as _, AreaError as _, AreaForms as _, AreaIndex as _, AreaMatch as _,
    AreaSet as _, AreaSetDigest as _, LiveAreas as _, WrittenAreas as _, box_numbers as _,
    parse_areas as _, parse_box as _, parse_typed as _, refine as _, refine_places as _,
};
use geoclaim::contract::{
    self as _, change as _, intents as _, leases as _, of_kind as _, one_of_many as _,
    one_of_many_again_and_again as _, sink as _, sink_within_a_run as _, store as _,
    with_body as _, write_once as _,
};
use geoclaim::envelope::cloud_event::{self as _, CONTENT_TYPE as _, EnvelopeForm as _};
use geoclaim::envelope::{
    self as _, Content as _, DEFAULT_CRS as _, Envelope as _, EnvelopeForm as _, Identity as _,
    InlineBody as _, InlineMember as _, Peek as _, PlainEnvelope as _, check_id as _, peek as _,
    peek_body_bytes as _, peek_cover as _, peek_identity as _, record_bytes as _,
};
use geoclaim::geometry::bbox::{self as _, Bbox as _, InvalidBbox as _};
use geoclaim::geometry::chunks::{self as _, Chunk as _, Chunks as _, reduce as _};
use geoclaim::geometry::cover::{self as _, Cells as _, Cover as _, InvalidCells as _, holds as _};
use geoclaim::geometry::extent::{
    self as _, EdgeTracker as _, Extent as _, LongEdges as _, MeasureOptions as _, RingEnd as _,
    holds as _, measure as _, measure_in_chunks as _, planar_longitudes as _, turns_of as _,
};
use geoclaim::geometry::geojson::{
    self as _, BodyCrs as _, Cursor as _, Epsg as _, Flaw as _, GeoJsonType as _,
    GeometryType as _, Key as _, LineGroup as _, MemberRanges as _, Mending as _, Position as _,
    ScanError as _, ScanOptions as _, Validity as _, Visitor as _, check_crs as _, crs_name as _,
    is_wgs84 as _, member as _, scalar_text as _, scan as _,
};
use geoclaim::geometry::hilbert::{self as _, PLACE_BITS as _, place as _};
use geoclaim::geometry::limits::{
    self as _, COLLECTION_DEPTH as _, COVER_BYTES as _, JSON_DEPTH as _, LONGITUDE_DEGREES as _,
    ORDINATE_MAGNITUDE as _,
};
use geoclaim::geometry::reproject::{
    self as _, ACCURACY_METRES as _, TOLERANCE_DEGREES as _, Transform as _, code as _,
    is_corrected as _, named as _, of_published as _, scan as _, uses_origin as _,
};
use geoclaim::geometry::{self as _, Bbox as _};
use geoclaim::kafka::{
    self as _, Cleanup as _, DEFAULT_MESSAGE_BYTES as _, DeliveredPosition as _,
    EmbeddedBroker as _, Follower as _, GroupReader as _, GroupState as _, InputTopic as _,
    KafkaProperties as _, KafkaSettings as _, KafkaTopic as _, KafkaWriter as _, Membership as _,
    NewTopic as _, OpenTransactions as _, PartitionBounds as _, REFUSED_PROPERTIES as _,
    RecreationWatch as _, TimestampType as _, TopicExtent as _, TopicFacts as _,
    TransactionRecord as _, TransactionalWriter as _, UnreadableRecords as _, begin_at as _,
    bounds as _, commit_offsets as _, delete_records as _, ensure_replicated_topic as _,
    ensure_topic as _, facts_of_existing as _, group_progress as _, group_state as _,
    offsets_before as _, read_everything as _, read_ranges as _, read_record as _, read_topic as _,
    readable_partitions as _, tail_topic as _, topic_extent as _, topic_facts as _,
};
use geoclaim::lease::{
    self as _, Intents as _, Lease as _, LeaseResult as _, Leases as _, PendingIntent as _,
    PostgresLeases as _, SqliteLeases as _, StoreLeases as _, batch as _, while_renewed as _,
};
use geoclaim::schema::{self as _, ColumnType as _, Schema as _, SchemaColumn as _};
use geoclaim::sink::clipping::{self as _, ClippingSink as _};
use geoclaim::sink::gpkg::rusqlite::{self as _};
use geoclaim::sink::gpkg::{
    self as _, GeoPackageHook as _, GeoPackageSink as _, LAYER as _, gpkg_geometry as _,
};
use geoclaim::sink::kafka::{
    self as _, Emit as _, MAX_EVENTS as _, OutputTopic as _, TopicSink as _,
};
use geoclaim::sink::lines::{self as _, LineSink as _};
use geoclaim::sink::object::{
    self as _, ClipParameters as _, Existing as _, ObjectSink as _, PIPELINE as _,
};
use geoclaim::sink::postgis::tokio_postgres::{self as _};
use geoclaim::sink::postgis::{self as _, PostgisHook as _, PostgisSink as _};
use geoclaim::sink::side_effect::{
    self as _, RecoveryReport as _, SideEffect as _, SideEffectSink as _, SideEffectStatus as _,
    sweep as _,
};
use geoclaim::sink::{
    self as _, Bookkeeping as _, Bookmark as _, BookmarkMove as _, Change as _, ChangeKind as _,
    ColumnFlaw as _, CopyEntry as _, CopyOptions as _, CopyPhase as _, CopyStatus as _,
    DEFAULT_LAYER as _, Effect as _, Emit as _, FeatureState as _, Features as _, LineSink as _,
    MatchedEnvelope as _, OnLeft as _, OutputOptions as _, OwnerKey as _, PlainFeature as _,
    Replica as _, RowDifference as _, Sink as _, SinkUrl as _, StoredOwner as _, open as _,
    wkb_of_body as _,
};
use geoclaim::store::layout::{
    self as _, BODIES as _, BOUNDARY as _, CLOCKS as _, DAMAGED as _, FEATURE_LISTS as _,
    FOLDERS as _, JOBS as _, LEASES as _, RELEASES as _, RUNS as _, SELF_TESTS as _, STATE as _,
    SWEEP as _, SWEEP_PLAN as _, TOPICS as _, folders as _,
};
use geoclaim::store::{
    self as _, Bucket as _, DamagedBodies as _, InputBucket as _, LONGEST_URL as _, Lifecycle as _,
    SavedFile as _, Store as _, StoreClock as _, Traffic as _, Upload as _, Validators as _,
    WebInput as _, check as _, check_access as _, check_creates as _, check_updates as _,
    download as _, exists as _, fault_of as _, found as _, has_token as _, is_remote as _,
    lasting_url as _, mark_damaged as _, open as _, open_existing as _, open_source as _,
    open_without_retries as _, read as _, refuses_only as _, unmark_damaged as _, update as _,
    without_token as _,
};
use geoclaim::stream::file::{self as _, FileTopic as _, FileWriter as _};
use geoclaim::stream::{
    self as _, Assignment as _, Decide as _, Decision as _, EnvelopeSource as _,
    EnvelopeWriter as _, FileTopic as _, GroupPosition as _, GroupProgress as _, Header as _,
    IncomingRecord as _, IntoSource as _, LogPosition as _, MemorySource as _, MemoryTopic as _,
    OutgoingRecord as _, PartitionProgress as _, PassThroughPrefilter as _, PendingWrite as _,
    PolledSource as _, PositionKeeper as _, Prefilter as _, RecordDefect as _, RecordView as _,
    ReplayFrom as _, SourceEnd as _, SourceItem as _, SourceSettings as _, StoredRecord as _,
    TailStart as _, Ticket as _, TicketResult as _, TopicProperties as _, Watermark as _,
};
use geoclaim::topics::{
    self as _, LocalDirectory as _, ReadPositions as _, TopicPlace as _, blocking as _,
    default_dead_letters as _,
};
use geoclaim::{
    self as _, About as _, AreaSet as _, BodyBytes as _, BodyCache as _, ChangeBatch as _,
    ChangeBatches as _, ChangeCounts as _, Clock as _, Compression as _, Connection as _,
    ConsumeJob as _, ConsumeReport as _, ConsumeSettings as _, ConsumeStatus as _, Consumed as _,
    ConsumedLayer as _, Consumer as _, ConsumerBuilder as _, Content as _, CopyGap as _,
    DatasetDownload as _, DatasetStatus as _, DeadLetters as _, DecimalMark as _, DeleteLimit as _,
    DiffJob as _, DownloadFormat as _, Envelope as _, EnvelopeForm as _, EventOrder as _,
    ExportFormat as _, ExportTable as _, Fault as _, FaultKind as _, FeatureChange as _,
    FeatureFilter as _, FeatureStream as _, FeedReceipt as _, FeedSender as _, FileOptions as _,
    GroupLag as _, IdRule as _, InputNote as _, JobFuture as _, KeepReleases as _,
    LayerOwners as _, LayerStatus as _, NewFeature as _, NoteKind as _, Notice as _,
    Omissions as _, OpenAudit as _, OpenConsume as _, OpenPublish as _, OpenSweep as _,
    Problem as _, ProblemKind as _, PublishJob as _, PublishReport as _, PublishSettings as _,
    PublishStatus as _, Published as _, Publisher as _, PublisherBuilder as _, PullJob as _,
    Pulled as _, PushJob as _, PushPreview as _, Pushed as _, ReadJob as _, ReadReport as _,
    Referrers as _, RegionFeature as _, ReleaseChoice as _, ReleaseSummary as _, ReleaseSweep as _,
    RowOrder as _, RunHistory as _, SelectionHandle as _, Setting as _, Shortfall as _,
    SinkOwner as _, SnapshotJob as _, SnapshotReport as _, Source as _, SourceTopic as _,
    Spool as _, StateProgress as _, StoreStatus as _, SweepStatus as _, Swept as _,
    SweptDataset as _, SweptReleases as _, TableBuilder as _, TableDiff as _, TargetCrs as _,
    Timestamp as _, Verified as _, VerifyJob as _, async_trait as _, bytes as _, common as _,
    consumer as _, geo_types as _, geojson as _, geometry as _, object_store as _, producer as _,
    read_area_set as _, read_areas as _, read_areas_where as _, reload_areas as _, serde_json as _,
    url as _,
};
