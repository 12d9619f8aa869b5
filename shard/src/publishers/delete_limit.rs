//! Limit for the deletion of missing features, against a partial export.

use std::{fmt, str::FromStr};

/// Maximum size of a deletion of missing features. Its text is a number such as `500`, or a share
/// such as `5%` or `5percent`. A batch file of Windows drops the sign, and cron ends a command there.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
#[non_exhaustive]
pub enum DeleteLimit {
    /// A tenth of the features, or ten if that is more, but never more than half of them.
    #[default]
    Standard,
    /// Number of features.
    Count(u64),
    /// Percentage of the features that the topic had before the job.
    Percent(f64),
}

/// Returns whether `deleted` of `existing` features may be deleted.
pub fn is_within_limit(limit: DeleteLimit, deleted: u64, existing: u64) -> bool {
    match limit {
        DeleteLimit::Standard => deleted <= (existing / 10).max(10).min(existing / 2),
        DeleteLimit::Count(limit) => deleted <= limit,
        DeleteLimit::Percent(limit) => {
            deleted == 0 || deleted as f64 * 100.0 / existing as f64 <= limit
        }
    }
}

impl FromStr for DeleteLimit {
    type Err = geoclaim_common::Fault;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let limit = match text.strip_suffix('%').or(text.strip_suffix("percent")) {
            Some(share) => share
                .trim()
                .parse()
                .ok()
                .filter(|share| (0.0..=100.0).contains(share))
                .map(Self::Percent),
            None => text.parse().ok().map(Self::Count),
        };
        let expected = "expected a number of features such as 500, or a share from 0% to 100%";
        limit.ok_or_else(|| Self::Err::configuration(expected))
    }
}

impl fmt::Display for DeleteLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Standard => f.write_str("10% (or 10 features, up to half of all)"),
            Self::Count(most) => write!(f, "{most}"),
            Self::Percent(most) => write!(f, "{most}%"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_allows_a_tenth_or_ten_features_but_never_more_than_half() {
        let limit = DeleteLimit::default();
        for (existing, most) in [
            (0, 0),
            (1, 0),
            (3, 1),
            (4, 2),
            (21, 10),
            (109, 10),
            (600, 60),
        ] {
            assert!(is_within_limit(limit, most, existing), "{existing}");
            assert!(!is_within_limit(limit, most + 1, existing), "{existing}");
        }
    }

    #[test]
    fn a_limit_allows_exactly_its_number_or_share() {
        for (text, most) in [
            ("0", 0),
            ("7", 7),
            ("0%", 0),
            ("2.9%", 29),
            ("10 %", 100),
            ("10percent", 100),
            ("100%", 1_000),
        ] {
            let limit: DeleteLimit = text.parse().unwrap();
            assert!(
                is_within_limit(limit, most, 1_000) && !is_within_limit(limit, most + 1, 1_000),
                "{text}"
            );
        }
        for text in ["", "%", "-1", "1.5", "101%", "NaN%", "-1%"] {
            assert!(text.parse::<DeleteLimit>().is_err(), "{text}");
        }
    }
}
