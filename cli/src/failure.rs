//! Failure of a command: a message, a cause and an exit status.

use std::{process::ExitCode, sync::OnceLock};

use geoclaim::{Fault, FaultKind, Setting};
use geoclaim_common::{Message, ToMessage};
use serde::Serialize;

/// Exit status if something was rejected, dead-lettered, failed or found wrong.
const SOMETHING_WRONG: u8 = 1;

/// Exit status if the command line or a setting is wrong.
const MISUSED: u8 = 2;

static IS_OF_DATASETS: OnceLock<bool> = OnceLock::new();

/// Sets whether the messages of this run say `--dataset` instead of `--topic`.
pub(crate) fn speak_of_datasets(is_of_datasets: bool) {
    IS_OF_DATASETS.get_or_init(|| is_of_datasets);
}

pub(crate) fn is_of_datasets() -> bool {
    IS_OF_DATASETS.get() == Some(&true)
}

/// Returns how a user of the program changes a setting of the library.
pub(crate) fn option(setting: Setting) -> String {
    let option = match setting {
        Setting::CargoFeatures => "`cargo install --path cli --locked` builds the whole program",
        Setting::Topic if is_of_datasets() => "--dataset",
        Setting::IdRule => "--id-property NAME or --id content",
        Setting::LongEdges => "--long-edges cross",
        Setting::SuspectEdges => "--long-edges suspect",
        Setting::IgnoreCrs => "--ignore-crs",
        Setting::ToCrs => "--to-crs source",
        Setting::Within => "--bbox",
        Setting::InlineLimit => "--inline-limit",
        Setting::Delete => "--delete ID",
        Setting::SourceGroup => "--from-group",
        Setting::SourceTransactionalId => "--from-transactional-id",
        Setting::AllowedUrls => "--allow-url",
        Setting::BodyBytes => "--max-body",
        Setting::InFlightBytes | Setting::BudgetBytes => "--memory-budget",
        Setting::Replay => "--from-start",
        Setting::Simplify => "--simplify",
        Setting::Existing => "--existing overwrite",
        Setting::AlsoTopics => "--also-topic",
        Setting::ForgottenTopics => "--forget-topic",
        Setting::IgnoredRecords => "--ignore-record",
        Setting::MaxShare => "--max-share",
        Setting::Lifecycle => "--body-lifecycle",
        Setting::SpoolDirectory => "--spool",
        Setting::InputLayer => "--input-layer",
        Setting::Sql => "--sql",
        Setting::GeometryColumns => "--geometry-columns",
        Setting::InputEncoding => "--input-encoding",
        Setting::DecimalMark => "--decimal-mark",
        Setting::MemberIds => "--id member",
        Setting::AreaFilter => "--aoi-where",
        Setting::TableIdRule => "--table-id TABLE=RULE",
        Setting::TextColumns => "--text-columns",
        Setting::DownloadBytes => "--max-download",
        Setting::AcceptPage => "--accept-page",
        Setting::Columns => "--columns",
        Setting::DropColumns => "--drop-columns",
        Setting::Release => "--release latest",
        Setting::InputSchema => "--input-schema",
        // Most options have the name of their setting.
        other => return format!("--{}", other.name().replace('_', "-")),
    };
    option.to_owned()
}

/// Why a command has failed. Scripts depend on the names, which `docs/reference/reports.md` lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum FailureCause {
    Usage,
    Unavailable,
    Interrupted,
    Refused,
    BadInput,
    NotFound,
    Mismatch,
    Damaged,
    Other,
}

impl FailureCause {
    fn of(fault: &Fault) -> Self {
        match fault.kind {
            FaultKind::Configuration if fault.is_full_disk() => Self::Unavailable,
            FaultKind::Configuration => Self::Usage,
            FaultKind::Unavailable => Self::Unavailable,
            FaultKind::Fenced => Self::Interrupted,
            FaultKind::Rejected => Self::Refused,
            // An empty input names the limit only as advice.
            FaultKind::Malformed if fault.settings().contains(&Setting::Delete) => Self::BadInput,
            // The limit of a publisher is a guard too.
            FaultKind::Malformed if fault.settings().contains(&Setting::MaxDelete) => Self::Refused,
            FaultKind::Malformed | FaultKind::TooLarge | FaultKind::Hostile => Self::BadInput,
            FaultKind::Missing => Self::NotFound,
            FaultKind::Mismatch => Self::Mismatch,
            FaultKind::Truncated | FaultKind::Lengthened | FaultKind::Corrupt => Self::Damaged,
            _ => Self::Other,
        }
    }

    /// Returns whether the same command can succeed later, although nobody has changed anything.
    pub(crate) fn can_retry(self) -> bool {
        matches!(self, Self::Unavailable | Self::Interrupted)
    }
}

#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) cause: FailureCause,
    /// The whole text with its options, as reports and logs have it.
    pub(crate) message: String,
    pub(super) detail: Message,
    /// Heading and items, if it is a list of mistakes that each have their own advice.
    list: Option<Box<(String, Vec<Message>)>>,
}

impl Failure {
    fn new(cause: FailureCause, detail: Message) -> Self {
        Self {
            cause,
            message: detail.sentence(),
            detail,
            list: None,
        }
    }

    /// Shows people these items below a heading, instead of the message.
    pub(crate) fn listing(mut self, heading: String, items: &[Message]) -> Self {
        self.list = Some(Box::new((heading, items.to_vec())));
        self
    }

    /// Adds further advice.
    pub(crate) fn advising(self, advice: &str) -> Self {
        Self::new(self.cause, message!("{}; hint: {advice}", self.detail))
    }

    pub(crate) fn list(&self) -> Option<&(String, Vec<Message>)> {
        self.list.as_deref()
    }

    /// Returns whether the failure says all that a problem says, so that this needs no line.
    pub(crate) fn quotes(&self, problem: &Message) -> bool {
        self.message
            .contains(&problem.without_settings().sentence())
    }

    /// Creates a failure of the work itself.
    pub(crate) fn wrong(message: impl ToMessage) -> Self {
        Self::new(FailureCause::Other, message.to_message())
    }

    /// Creates the failure for the damage of a store, if it has any.
    pub(crate) fn of_damage(problems: &[Message]) -> Option<Self> {
        let failure = Self::new(
            FailureCause::Damaged,
            Message::joined(problems.to_vec(), "\n"),
        );
        match problems.len() {
            0 => None,
            1 => Some(failure),
            _ => Some(failure.listing("cannot use all of the store".to_owned(), problems)),
        }
    }

    /// Creates the failure of an erasure that has spared some datasets.
    pub(crate) fn of_spared(problems: &[Message]) -> Self {
        let failure = Self::new(
            FailureCause::Refused,
            Message::joined(problems.to_vec(), "\n"),
        );
        failure.listing("cannot erase all datasets".to_owned(), problems)
    }

    /// Creates the failure of work that a signal has stopped.
    pub(crate) fn interrupted(message: impl ToMessage) -> Self {
        Self::new(FailureCause::Interrupted, message.to_message())
    }

    /// Creates a failure of the command line or of a setting.
    pub(crate) fn misuse(message: impl ToMessage) -> Self {
        Self::new(FailureCause::Usage, message.to_message())
    }

    /// Creates the failure of an action that needs a Cargo feature which this program lacks.
    #[cfg(not(all(feature = "kafka", feature = "opentelemetry", feature = "parquet")))]
    pub(crate) fn without_feature(action: &str, feature: &str) -> Self {
        if matches!(feature, "kafka" | "load-test") && !geoclaim_common::platform::HAS_KAFKA {
            return Self::misuse(message!(
                "cannot {action}: geoclaim has the feature {feature} only on Linux; hint: run it there, or use push and pull, or --local"
            ));
        }
        let detail = message!(
            "cannot {action}: it is not compiled in; hint: build with the Cargo feature {feature}"
        );
        Fault::configuration(detail)
            .about(Setting::CargoFeatures)
            .into()
    }

    pub(crate) fn exit_code(&self) -> ExitCode {
        ExitCode::from(match self.cause {
            FailureCause::Usage => MISUSED,
            _ => SOMETHING_WRONG,
        })
    }
}

impl From<Fault> for Failure {
    fn from(fault: Fault) -> Self {
        Self::new(FailureCause::of(&fault), fault.message)
    }
}

/// Returns the exit status of a command that has finished its work.
pub(crate) fn status(something_wrong: bool) -> ExitCode {
    if something_wrong {
        ExitCode::from(SOMETHING_WRONG)
    } else {
        ExitCode::SUCCESS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_setting_has_an_option_of_the_program() {
        let program = crate::program();
        let known: Vec<&str> = program
            .get_subcommands()
            .flat_map(clap::Command::get_arguments)
            .filter_map(clap::Arg::get_long)
            .collect();

        for setting in Setting::ALL
            .iter()
            .filter(|setting| **setting != Setting::CargoFeatures)
        {
            for text in option(*setting).split(" or ") {
                let name = text.split(' ').next().unwrap().strip_prefix("--");
                assert!(
                    name.is_some_and(|name| known.contains(&name)),
                    "{setting:?}"
                );
            }
        }
    }

    #[test]
    fn data_of_the_user_is_not_rewritten() {
        Setting::show_names_of(|setting| Some(option(setting)));
        let fault = Fault::configuration(message!(
            "cannot open publish_deadline/x: denied; hint: check it"
        ));
        assert_eq!(
            Failure::from(fault.about(Setting::Store)).message,
            "cannot open publish_deadline/x: denied; check it (--store)"
        );
    }
}
