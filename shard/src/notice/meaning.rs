//! Creates notices, and says what each means to a program.

use std::path::Path;

use geoclaim_consumer::areas::watch::Reload;

use super::Notice;
use crate::base::owner::SinkOwner;

impl Notice {
    /// Returns the notice about a changed file of areas.
    pub fn of_reload(file: &Path, reload: Reload) -> Self {
        let file = file.display().to_string();
        match reload {
            Reload::Loaded(areas) => Self::AreasLoaded { file, areas },
            Reload::Kept(cause) => Self::AreasKept {
                file,
                cause: cause.sentence(),
            },
        }
    }

    /// Returns the notice within [`Notice::OfTopic`], and any other notice itself.
    pub fn without_topic(&self) -> &Self {
        match self {
            Self::OfTopic { notice, .. } => notice,
            _ => self,
        }
    }

    /// Returns the name of a notice that explains why a consumer's result can be smaller than
    /// expected. JSON reports list these names. Returns `None` for other notices.
    pub fn reason(&self) -> Option<&'static str> {
        Some(match self {
            Self::AlreadyRead { .. } => "already_read",
            Self::EmptyTopic => "empty_topic",
            Self::ReadByOthers { .. } => "read_by_others",
            Self::NothingInAreas { .. } | Self::NothingMatches => "nothing_in_areas",
            Self::DeletedEvents { .. } => "deleted_events",
            Self::EmptyOutput => "empty_output",
            Self::OldAreas => "new_areas",
            Self::IncompleteCopy { .. } => "incomplete_copy",
            Self::StoppedInRetry { .. } => "stopped_in_retry",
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

    #[doc(hidden)]
    pub fn upgraded(name: &str, release: u64) -> Self {
        let name = name.to_owned();
        Self::Upgraded { name, release }
    }

    /// Returns a notice for each of the losses of a destination.
    #[doc(hidden)]
    pub fn of_losses(destination: &str, losses: Vec<String>) -> impl Iterator<Item = Self> {
        losses.into_iter().map(move |loss| Self::ValuesChanged {
            place: destination.to_owned(),
            loss,
        })
    }

    /// Returns whether a person should act, or no longer needs to. Other notices only say what the
    /// job does.
    pub fn is_warning(&self) -> bool {
        !matches!(
            self.without_topic(),
            Self::AlreadyRead { .. }
                | Self::ReadingAgain { .. }
                | Self::AreasLoaded { .. }
                | Self::SelectionTaken { .. }
                | Self::SelectionMoved
                | Self::WaitingForGroup { .. }
                | Self::JoinedGroup { .. }
                | Self::CreatingTopic { .. }
                | Self::ColumnChanged { .. }
                | Self::NumberedIds { .. }
                | Self::Undescribed { .. }
                | Self::ForeignPage { .. }
                | Self::PlainTopic
                | Self::WaitingForPublisher
                | Self::EraseWaits { .. }
                | Self::WaitingForLoad
                | Self::WaitingForLock { .. }
                | Self::WaitingForTransaction { .. }
                | Self::Loaded { .. }
                | Self::RouteRenewed { .. }
                | Self::RouterBehind { .. }
        )
    }
}
