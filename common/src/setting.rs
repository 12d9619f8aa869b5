//! Settings that an error or a notice asks the caller to change.
//!
//! Each front end has its own names for them: a method in Rust, an option on the command line. A
//! sentence therefore never contains such a name. The names follow it, as in ``raise the limit
//! (setting `body_bytes`)``, and [`Setting::split`] returns them as values.
//!
//! A [`Fault`](crate::Fault) also keeps them as values, which its decisions use. Problems of
//! features, notes and findings are plain strings, and have only the names. Only this file knows
//! their spelling. A message that ends with the text of a user or a server passes it through
//! `Setting::inert`.

/// Defines [`Setting`] from its variants and their names.
macro_rules! settings {
    ($($(#[$doc:meta])* $variant:ident = $name:literal,)*) => {
        /// Setting that an error or a notice asks the caller to change.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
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
    /// Property with the version of a feature.
    VersionProperty = "version_property",
}

/// Text before the first name.
const START: &str = " (setting `";

/// Text between two names.
const BETWEEN: &str = "` or `";

/// Text after the last name.
const END: &str = "`)";

/// Returns what a front end calls a setting, if it has that one.
type SettingNames = fn(Setting) -> Option<String>;

impl Setting {
    /// Adds the setting to the end of a text, after those that the text names already.
    #[must_use]
    pub fn after(self, text: impl Into<String>) -> String {
        let mut text: String = text.into();
        let named = Self::split(&text).1;
        if named.contains(&self) {
            return text;
        }
        if named.is_empty() {
            text += START;
        } else {
            text.truncate(text.len() - END.len());
            text += BETWEEN;
        }
        text + self.name() + END
    }

    /// Returns the text of a user or a server so that, at the end of a message, it names no setting.
    pub fn inert(text: impl Into<String>) -> String {
        let mut text: String = text.into();
        if text.ends_with(END) {
            text.push('.');
        }
        text
    }

    /// Separates a text from the settings at its end.
    ///
    /// ```
    /// use geoclaim_common::Setting;
    ///
    /// let text = Setting::Store.after("cannot open store/x: no such directory; hint: check the path");
    /// let (sentence, settings) = Setting::split(&text);
    /// assert!(sentence.ends_with("check the path"));
    /// assert_eq!(settings, [Setting::Store]);
    /// ```
    pub fn split(text: &str) -> (&str, Vec<Self>) {
        Self::try_split(text).unwrap_or((text, Vec::new()))
    }

    /// Returns `None` unless the text ends with names that are all known.
    fn try_split(text: &str) -> Option<(&str, Vec<Self>)> {
        let (sentence, names) = text.strip_suffix(END)?.rsplit_once(START)?;
        let settings = names
            .split(BETWEEN)
            .map(|name| Self::ALL.iter().copied().find(|known| known.name() == name))
            .collect::<Option<_>>()?;
        Some((sentence, settings))
    }

    /// Gives the settings at the end of a text the names of a front end, and omits those without one.
    pub fn renamed(text: &str, name_of: SettingNames) -> String {
        let (sentence, settings) = Self::split(text);
        let names: Vec<_> = settings.into_iter().filter_map(name_of).collect();
        if names.is_empty() {
            return sentence.to_owned();
        }
        format!("{sentence} ({})", names.join(" or "))
    }

    /// Renames settings like [`Self::renamed`] in a text that has errors in its middle, such as a line of a log.
    pub fn all_renamed(text: &str, name_of: SettingNames) -> String {
        let mut renamed = String::new();
        let mut rest = text;
        for piece in text.split_inclusive(END) {
            rest = &rest[piece.len()..];
            // The full stop is that of `inert`.
            if rest.starts_with('.') {
                renamed += piece;
            } else {
                renamed += &Self::renamed(piece, name_of);
            }
        }
        renamed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_error_in_a_line_gets_the_names_of_the_front_end() {
        let name_of = |setting| (setting == Setting::Crs).then(|| "--crs".to_owned());
        let known = Setting::Run.after(Setting::Crs.after("a"));
        let unknown = Setting::Run.after("b");
        let foreign = Setting::inert(Setting::Crs.after("c"));

        let line = format!("{known:?} {unknown}; {foreign} {known}");
        assert_eq!(
            Setting::all_renamed(&line, name_of),
            format!("\"a (--crs)\" b; {foreign} a (--crs)")
        );
    }

    #[test]
    fn each_setting_is_read_back_once_and_in_order() {
        let twice = Setting::ALL.iter().chain(Setting::ALL);
        let text = twice.fold("no (x)".to_owned(), |text, setting| setting.after(text));
        assert_eq!(Setting::split(&text), ("no (x)", Setting::ALL.to_vec()));
    }

    #[test]
    fn inert_text_at_the_end_names_no_setting() {
        let response = Setting::inert(Setting::MaxDelete.after("no"));
        let message = format!("cannot read a: {response}");
        assert_eq!(Setting::split(&message), (&*message, Vec::new()));
        let advised = Setting::Store.after(&*message);
        assert_eq!(Setting::split(&advised), (&*message, vec![Setting::Store]));
    }

    #[test]
    fn names_inside_a_sentence_are_no_settings() {
        for text in [
            "cannot read publish_deadline/x: no such file",
            "cannot read a (setting `crs`): no such file",
            "cannot read it (setting `colour`)",
        ] {
            assert_eq!(Setting::split(text), (text, Vec::new()));
        }
    }
}
