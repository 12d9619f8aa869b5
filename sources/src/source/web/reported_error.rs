//! An error that a server reports as JSON, with the status 200.

use std::time::Duration;

use geoclaim_common::store::Setback;
use serde::Deserialize;
use serde_json::Value;

use super::esri_json::integer;

/// The members of an answer that report an error.
#[derive(Deserialize)]
pub(super) struct ErrorMembers {
    error: Option<Value>,
    /// The Web Adaptor of ArcGIS has these three instead.
    #[serde(default)]
    status: Value,
    #[serde(default)]
    messages: Value,
    #[serde(default)]
    code: Value,
}

/// An error that a server reports.
pub(super) struct ReportedError {
    pub(super) code: Option<i64>,
    pub(super) words: String,
    pub(super) is_of_adaptor: bool,
}

impl ErrorMembers {
    pub(super) fn error(&self) -> Option<ReportedError> {
        let is_of_adaptor = self.error.is_none() && self.status == "error";
        let error = self.error.as_ref();
        let error = error.or(is_of_adaptor.then_some(&self.messages))?;
        let lists = [error, &error["details"]].into_iter();
        let details = lists.filter_map(Value::as_array).flatten();
        let texts = [error, &error["message"]].into_iter().chain(details);
        let mut texts = Vec::from_iter(texts.filter_map(Value::as_str));
        texts.dedup();
        Some(ReportedError {
            code: [&error["code"], &error["status"], &self.code]
                .into_iter()
                .find_map(integer),
            words: texts.join(" "),
            is_of_adaptor,
        })
    }
}

impl ReportedError {
    /// Returns the error in words.
    pub(super) fn shown(&self) -> String {
        let code = self.code.map(|code| format!(" {code}")).unwrap_or_default();
        format!("the error{code} {:?}", self.words)
    }

    /// Returns its setback if it is a quota.
    pub(super) fn quota(&self) -> Option<Setback> {
        let wait = named_wait(&self.words);
        (wait.is_some() || self.code == Some(429)).then_some(Setback::Busy(wait))
    }
}

/// Returns the pause that words such as "Retry after 60 sec." ask for.
fn named_wait(words: &str) -> Option<Duration> {
    let words = words.to_lowercase();
    let rest = words.split_once("retry after")?.1.trim_start();
    let unit = rest.trim_start_matches(|letter: char| letter.is_ascii_digit());
    let number: u64 = rest[..rest.len() - unit.len()].parse().ok()?;
    let is_minutes = unit.trim_start().starts_with("min");
    let seconds = number.saturating_mul(if is_minutes { 60 } else { 1 });
    Some(Duration::from_secs(seconds))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_names_its_pause() {
        let seconds = |words| named_wait(words).map(|wait| wait.as_secs());
        assert_eq!(seconds("(6000) per Minute. Retry after 60 sec."), Some(60));
        assert_eq!(seconds("retry after 2 minutes"), Some(120));
        assert_eq!(seconds("Retry after a while"), None);
    }
}
