//! What the higher crates of geoclaim need for their jobs. These items can change in any version.

#[cfg(feature = "gpkg")]
pub use crate::publishers::lock::PublisherLock;
#[cfg(feature = "kafka")]
pub use crate::{
    base::variables::kafka_settings,
    groups::router_status,
    state::route::{RouteRecord, TopicRoute, check_unrouted, deleted_topic, routed_state},
    topics::transactions::wait_for_transactions,
};
pub use crate::{
    base::{
        area_reader::{AreaReader, begins_like_wkt, unreadable_areas},
        boxed::{BoxedJob, Shutdown, forward_shutdown},
        delete_limit::{DeleteLimit, DeleteRule, FEW_FEATURES, Turnover},
        number::{number_of, shortened},
        refusal::run_until_refused,
        selection::{Selection, handle::WantedSelection},
        stored_areas::{StoredArea, StoredWritten, restored_areas, stored_areas},
        supervisor::{TableJob, pause_after_failures, supervise},
        variables::{KAFKA_PROPERTIES, expand_home},
        worker::{OrderedWork, Worker},
    },
    connection::directory_of,
    consume::{FeatureQuestion, FeatureVerdict, RowCollector, RowContents},
    datasets::{POINTER_FILE, ReleaseAhead, ReleaseReader, is_dataset},
    feature::new::id_of,
    groups::{GroupLag, GroupStatus, RouterStatus, groups_of, running::running_groups},
    notice::{
        gap::{COMPLETING, refilling},
        list::{NoticeHandler, NoticeList, log},
    },
    parts::{
        difference::{Delta, difference},
        digests::values_of,
        downloads::VerifiedPart,
        entry::{FeatureRow, StateEntry, content_of},
        fetched::FetchedFiles,
        manifest::{Manifest, PartFile},
        near::{
            begin_reading, is_near, is_part_near, near_parts, near_rows, row_reaches, rows_by_box,
        },
        part::{ColumnReader, ColumnWriter, PartRow},
        snapshots::{MANIFEST_BYTES, PART_BYTES, SnapshotList, Snapshots, damaged, missing},
        sorted::{RowCursor, RowSorter, SortedRows, failed, first_of},
        spatial_order::{SIZE_CLASSES, class_of, enlarged, key_of_box},
        transfers::{LARGE_TRANSFERS, TRANSFERS, UploadQueue, transfers_for},
        uploads::{EncodedPart, PartUploads, base_part_bytes, change_part_bytes, index_rows},
    },
    publishers::{
        cleaner::{clean_local, with_cleaner},
        input_sameness::InputSameness,
        lease::PublishLease,
        upkeep::Upkeep,
    },
    state::{
        extent::StateExtent,
        group_gaps::GroupGaps,
        known::{Encounter, FeatureCounts, FeatureTally, KnownFeatures},
        outdated::outdated_among,
        reader::StateReader,
        region::Region,
        sender::{RowSender, apply_rows},
        topic::{CurrentState, SnapshotRule, span},
    },
    template::{TABLE_PLACEHOLDER, TopicTemplate, is_table_name},
    topics::log::LogSpan,
    writers::{HeldDeletions, WriterEntry, WriterFile},
};
