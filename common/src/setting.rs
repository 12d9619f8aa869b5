//! Settings that an error or a notice asks the caller to change.
//!
//! Each front end has its own names for them: a method in Rust, an option on the command line. A
//! sentence therefore never contains such a name. A message keeps its settings as values, and
//! their names follow its text, as in ``raise the limit (setting `body_bytes`)``.

use parking_lot::RwLock;

/// Defines [`Setting`] from its variants and their names.
macro_rules! settings {
    ($($(#[$doc:meta])* $variant:ident = $name:literal,)*) => {
        /// Setting that an error or a notice asks the caller to change.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
        #[non_exhaustive]
        pub enum Setting {
            $($(#[$doc])* $variant,)*
        }

        impl Setting {
            /// All settings.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Returns the name of the field or method that sets it in Rust.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }
    };
}

settings! {
    /// Cargo features that geoclaim is compiled with.
    CargoFeatures = "features",
    /// Addresses of the Kafka brokers.
    Brokers = "brokers",
    /// Topic of the envelopes.
    Topic = "topic",
    /// Store of the bodies.
    Store = "store",
    /// Topic for dead letters.
    DeadLetterTopic = "dead_letter_topic",
    /// Whether a missing topic is created.
    CreateTopic = "create_topic",
    /// Name of a publisher's run.
    Run = "run",
    /// Source of a feature's id.
    IdRule = "id_rule",
    /// CRS of the input.
    Crs = "crs",
    /// Whether the member `crs` of the input is ignored.
    IgnoreCrs = "BodyCrs::IgnoredMember",
    /// Box that selects the features of GeoParquet files.
    Within = "FileOptions::within",
    /// Maximum size of a record with an inline body.
    InlineLimit = "inline_limit_bytes",
    /// Maximum time between the check of a body and the broker's acknowledgement.
    PublishDeadline = "publish_deadline",
    /// Features to delete.
    Delete = "delete",
    /// Whether features that the input lacks are deleted.
    DeleteMissing = "delete_missing",
    /// Maximum number or share of missing features that are deleted.
    MaxDelete = "max_delete",
    /// Name under which a job writes its topic.
    Writer = "writer",
    /// Consumer group that reads the source topic.
    SourceGroup = "SourceTopic::group",
    /// Transactional id of the publisher of a source topic.
    SourceTransactionalId = "SourceTopic::transactional_id",
    /// Folders from which the features of a source topic may be fetched.
    AllowedUrls = "allowed_urls",
    /// Number of bodies or records that are processed at the same time.
    Concurrency = "concurrency",
    /// Maximum size of a body.
    BodyBytes = "body_bytes",
    /// Memory for the bodies of a publisher.
    InFlightBytes = "in_flight_bytes",
    /// Memory for the records and bodies of a consumer.
    BudgetBytes = "budget_bytes",
    /// Consumer group.
    Group = "group",
    /// Whether a consumer starts from the state each time, and keeps no position.
    WithoutGroup = "without_group",
    /// Whether a consumer stops at the end of the topic.
    UntilEnd = "until_end",
    /// Destination of the features.
    Sink = "sink",
    /// Whether a consumer reads the topic again.
    Replay = "replay",
    /// How long a ledger keeps an event.
    LedgerRetention = "ledger_retention",
    /// Treatment of a feature that leaves the areas.
    OnLeft = "on_left",
    /// Transactional id of a Kafka sink.
    TransactionalId = "transactional_id",
    /// Tolerance for simplifying clipped copies.
    Simplify = "simplify_degrees",
    /// Generation of clipped copies.
    Generation = "generation",
    /// Treatment of an existing clipped copy.
    Existing = "existing",
    /// Further topics that a sweep reads.
    AlsoTopics = "also_topics",
    /// Deleted topics that a sweep no longer requires.
    ForgottenTopics = "forgotten_topics",
    /// Undecodable records that a sweep ignores.
    IgnoredRecords = "ignored_records",
    /// Maximum share of the bodies that a sweep deletes.
    MaxShare = "max_share_percent",
    /// Age at which the bucket deletes bodies.
    Lifecycle = "lifecycle",
    /// Directory for temporary files.
    SpoolDirectory = "spool_directory",
    /// Layer or table of a sink.
    Layer = "layer",
    /// Whether a publisher also sends unchanged features.
    Resend = "resend",
    /// Whether a snapshot is declared to have all features.
    DeclareComplete = "declare_complete",
    /// Layer or table of the input.
    InputLayer = "FileOptions::layer",
    /// Query that reads the input from a database.
    Sql = "FileOptions::sql",
    /// Columns of the input that have the geometry.
    GeometryColumns = "FileOptions::geometry_columns",
    /// Encoding of the text in the input.
    InputEncoding = "FileOptions::encoding",
    /// Decimal mark of the numbers in a CSV file.
    DecimalMark = "FileOptions::decimal_mark",
    /// Properties that are published.
    Columns = "with_columns",
    /// Properties that are not published.
    DropColumns = "without_columns",
    /// Maximum number or share of features that a release changes.
    MaxChange = "max_change",
    /// Whether a release may lose a column, or give it another type.
    SchemaChange = "allow_schema_change",
    /// Release that a copy has.
    Release = "release",
    /// Whether a copy may follow another dataset.
    Replace = "replace",
    /// Whether a release takes the features outside the box of the release before.
    NoBbox = "no_bbox",
    /// Whether a release takes all columns again.
    AllColumns = "all_columns",
    /// Whether the rows that row-level security shows count as the whole table.
    RowSecurity = "accept_row_security",
    /// Columns of a CSV file that stay text.
    TextColumns = "FileOptions::text_columns",
    /// CRS of a copy or an export.
    ToCrs = "to_crs",
    /// Whether a consumer accepts that a plain topic has deleted records before it read them.
    AcceptExpired = "accept_expired",
    /// Tables that a job takes.
    Tables = "tables",
    /// Whether a job takes all tables.
    AllTables = "all_tables",
    /// Tables that a release gets beside those of the release before.
    AddTables = "add_tables",
    /// Schema of a database whose tables are the input.
    InputSchema = "FileOptions::schema",
    /// Whether a release has the descriptions of its source.
    Describe = "describe",
    /// Columns that together identify a row.
    IdColumns = "id_columns",
    /// Source of the ids of one table.
    TableIdRule = "table_id_rule",
    /// Maximum size of the download of a URL.
    DownloadBytes = "FileOptions::download_bytes",
    /// Whether one page of the response of a URL counts as the whole table.
    AcceptPage = "FileOptions::accepts_page",
    /// Number of the release that a push must follow.
    Parent = "parent",
    /// Number of features that a release must have.
    ExpectFeatures = "expect_features",
    /// Number of partitions of the topics that a router creates.
    RegionalPartitions = "regional_partitions",
    /// Whether the members `id` of GeoJSON are known to be the ids.
    MemberIds = "IdRule::Member",
    /// Filter that chooses the areas of a file.
    AreaFilter = "parse_areas_where",
    /// Whether an edge over 180 degrees of longitude crosses the antimeridian.
    LongEdges = "LongEdges::Cross",
    /// Whether such an edge stays as it is written.
    SuspectEdges = "LongEdges::Suspect",
    /// Property with the version of a feature.
    VersionProperty = "version_property",
}

/// Returns what a front end calls a setting, if it has that one.
type SettingNames = fn(Setting) -> Option<String>;

/// The names that this process shows, unless they are those in Rust.
static FRONT_END: RwLock<Option<SettingNames>> = RwLock::new(None);

impl Setting {
    /// Lets all texts of this process name the settings as a front end does, also those of its log.
    #[doc(hidden)]
    pub fn show_names_of(front_end: SettingNames) {
        *FRONT_END.write() = Some(front_end);
    }

    /// Returns the end of a text that is about these settings, with the names of the front end.
    pub(crate) fn shown(settings: &[Self]) -> String {
        match *FRONT_END.read() {
            Some(name_of) => in_brackets("", settings, name_of),
            None => Self::in_rust(settings),
        }
    }

    /// Returns that end with the names in Rust.
    pub(crate) fn in_rust(settings: &[Self]) -> String {
        in_brackets("setting ", settings, |setting| {
            Some(format!("`{}`", setting.name()))
        })
    }
}

fn in_brackets(label: &str, settings: &[Setting], name_of: SettingNames) -> String {
    let names = Vec::from_iter(settings.iter().copied().filter_map(name_of));
    if names.is_empty() {
        return String::new();
    }
    format!(" ({label}{})", names.join(" or "))
}
