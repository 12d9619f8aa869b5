//! Limit for the deletion of missing features, against a partial export or a crashed loader.
//!
//! A table of a database is believed, and a file is not: a cut file looks like a whole one.

use std::{fmt, str::FromStr};

/// Maximum size of a deletion of missing features. Its text is a number such as `500`, or a share
/// such as `5%` or `5percent`. A batch file of Windows drops the sign, and cron ends a command there.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
#[non_exhaustive]
pub enum DeleteLimit {
    /// A table of a database may lose ten rows with a geometry. It may lose more, unless it has shrunk by over a
    /// tenth, or over half of its keys are gone. A file may lack a tenth of the features, or ten unless it has shrunk
    /// by more than half.
    #[default]
    Standard,
    /// Number of features.
    Count(u64),
    /// Percentage of the features that the topic had before the job.
    Percent(f64),
}

/// Number of features that is too small to say anything about a source.
pub const FEW_FEATURES: u64 = 10;

/// Numbers of features around a deletion.
#[derive(Clone, Copy, Debug, Default)]
pub struct Turnover {
    /// Those before it.
    pub before: u64,
    /// Those of them that are missing, or have lost their geometry.
    pub gone: u64,
    /// Those that the source has now.
    pub after: u64,
}

impl Turnover {
    /// Returns the numbers of a deletion beside which some features are `added`.
    pub const fn new(before: u64, gone: u64, added: u64) -> Self {
        Self {
            before,
            gone,
            after: (before + added).saturating_sub(gone),
        }
    }

    /// Adds a feature, by whether it has counted before, and whether it does now.
    pub fn count(&mut self, has_counted: bool, counts: bool) {
        self.before += u64::from(has_counted);
        self.gone += u64::from(has_counted && !counts);
        self.after += u64::from(counts);
    }
}

/// A limit, as it applies to one source.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum DeleteRule {
    /// The default for a table or a query of a database. Only features with a geometry count.
    Table,
    /// The default for a file, or a limit that the user has given. All features count.
    Plain(DeleteLimit),
}

impl DeleteRule {
    /// Returns the rule for a database, or else for a file.
    pub fn new(limit: DeleteLimit, is_database: bool) -> Self {
        if is_database && limit == DeleteLimit::Standard {
            Self::Table
        } else {
            Self::Plain(limit)
        }
    }

    /// Returns whether a feature counts.
    pub fn counts(self, has_geometry: bool) -> bool {
        has_geometry || self != Self::Table
    }

    /// Returns whether the features that are gone may be deleted.
    pub fn allows(
        self,
        Turnover {
            before,
            gone,
            after,
        }: Turnover,
    ) -> bool {
        let shrinkage = before.saturating_sub(after);
        let is_few = gone <= FEW_FEATURES;
        match self {
            Self::Table => is_few || (shrinkage <= before / 10 && gone <= before / 2),
            Self::Plain(DeleteLimit::Standard) => {
                gone <= before / 10 || (is_few && shrinkage <= before / 2)
            }
            Self::Plain(DeleteLimit::Count(most)) => gone <= most,
            Self::Plain(DeleteLimit::Percent(most)) => {
                gone == 0 || gone as f64 * 100.0 / before as f64 <= most
            }
        }
    }

    /// Returns whether a follower lets the deletions of one round wait. Their rows may be about to return.
    pub fn is_loss(self, gone: u64, before: u64) -> bool {
        match self {
            Self::Table => gone > FEW_FEATURES.max(before / 100),
            Self::Plain(_) => !self.allows(Turnover::new(before.max(gone), gone, 0)),
        }
    }

    /// Returns the advice for a refused table whose rows may only have got new keys.
    pub fn key_advice(
        self,
        Turnover {
            before,
            gone,
            after,
        }: Turnover,
    ) -> Option<&'static str> {
        let is_replaced = gone > before / 2 && after > before / 2;
        (self == Self::Table && is_replaced).then_some(
            "if a reload has given the rows new keys, give them stable ids, so that the regions keep their own values; otherwise raise the limit",
        )
    }
}

impl fmt::Display for DeleteRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Table => {
                f.write_str("10, unless the table keeps 90% of its size and half of its keys")
            }
            Self::Plain(limit) => limit.fmt(f),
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
            Self::Standard => f.write_str("10% (or 10 features, if half as many as before remain)"),
            Self::Count(most) => write!(f, "{most}"),
            Self::Percent(most) => write!(f, "{most}%"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allows(rule: DeleteRule, before: u64, gone: u64, added: u64) -> bool {
        rule.allows(Turnover::new(before, gone, added))
    }

    #[test]
    fn a_file_may_lack_a_tenth_or_ten_features_unless_it_has_shrunk_by_more_than_half() {
        let rule = DeleteRule::new(DeleteLimit::default(), false);
        for (before, added, most) in [
            (1, 0, 0),
            (3, 0, 1),
            (4, 0, 2),
            (4, 1, 3),
            (12, 50, 10),
            (21, 0, 10),
            (109, 0, 10),
            (600, 0, 60),
            (600, 600, 60),
        ] {
            assert!(allows(rule, before, most, added), "{before}, {added}");
            assert!(!allows(rule, before, most + 1, added), "{before}, {added}");
        }
        assert!(allows(rule, 1, 1, 1));
    }

    #[test]
    fn a_table_may_lose_ten_rows_or_else_a_tenth_of_its_size_and_half_of_its_keys() {
        let rule = DeleteRule::new(DeleteLimit::default(), true);
        for (before, added, most) in [
            (11, 0, 10),
            (11, 11, 10),
            (109, 0, 10),
            (200, 0, 20),
            (200, 25, 45),
            (200, 900, 100),
            (201, 900, 100),
        ] {
            assert!(allows(rule, before, most, added), "{before}, {added}");
            assert!(!allows(rule, before, most + 1, added), "{before}, {added}");
        }
        assert!(allows(rule, 10, 10, 0));
    }

    #[test]
    fn a_loss_has_more_than_ten_rows_and_more_than_a_hundredth() {
        for (before, most) in [(11, 10), (1_099, 10), (2_000, 20)] {
            assert!(!DeleteRule::Table.is_loss(most, before), "{before}");
            assert!(DeleteRule::Table.is_loss(most + 1, before), "{before}");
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
            let rule = DeleteRule::new(text.parse().unwrap(), true);
            assert!(allows(rule, 1_000, most, 0), "{text}");
            assert!(!allows(rule, 1_000, most + 1, 1_000), "{text}");
        }
        for text in ["", "%", "-1", "1.5", "101%", "NaN%", "-1%"] {
            assert!(text.parse::<DeleteLimit>().is_err(), "{text}");
        }
    }
}
