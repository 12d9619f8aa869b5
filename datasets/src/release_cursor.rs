//! Names the release that a reader of changes has.

use std::{fmt, str::FromStr};

use geoclaim_common::Fault;

/// Number of hexadecimal digits that a cursor has of the digest of its release.
pub(crate) const CURSOR_DIGITS: usize = 16;

/// The release that a job has, such as `7-5f0c2a9e41d7b380`: its number, and the start of its digest.
///
/// Numbers repeat after a store was restored, but digests do not. A number alone stands for any release with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReleaseCursor {
    pub(crate) number: u64,
    /// Empty for a number alone.
    pub(crate) digest: String,
}

impl From<u64> for ReleaseCursor {
    fn from(number: u64) -> Self {
        Self {
            number,
            digest: String::new(),
        }
    }
}

impl FromStr for ReleaseCursor {
    type Err = Fault;

    fn from_str(text: &str) -> Result<Self, Fault> {
        let (number, digest) = text.split_once('-').unwrap_or((text, ""));
        let is_digest =
            digest.len() == CURSOR_DIGITS && digest.bytes().all(|byte| byte.is_ascii_hexdigit());
        match number.parse::<u64>() {
            Ok(number) if !text.contains('-') || (is_digest && number > 0) => Ok(Self {
                number,
                digest: digest.to_lowercase(),
            }),
            _ => Err(Fault::configuration(
                "expected the number of a release, or the cursor of an earlier diff",
            )),
        }
    }
}

impl fmt::Display for ReleaseCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let dash = if self.digest.is_empty() { "" } else { "-" };
        write!(f, "{}{dash}{}", self.number, self.digest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_is_a_number_with_a_whole_digest_or_none() {
        for text in ["0", "7", "7-5f0c2a9e41d7b380"] {
            assert_eq!(text.parse::<ReleaseCursor>().unwrap().to_string(), text);
        }
        for text in ["", "-1", "7-", "7-5f0c", "2026-03-01", "0-5f0c2a9e41d7b380"] {
            assert!(text.parse::<ReleaseCursor>().is_err(), "{text}");
        }
    }
}
