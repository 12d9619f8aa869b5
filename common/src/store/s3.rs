//! Requests about an S3 bucket: its lifecycle and its incomplete uploads. `object_store` has no
//! functions for them, but signs the requests.

use std::time::Duration;

use object_store::{
    aws::AmazonS3,
    path::Path,
    signer::{Method, SignedUrlOptions, Signer},
};
use quick_xml::de::from_str;
use serde::{Deserialize, de::DeserializeOwned};

use super::{Lifecycle, Upload, fault::server_words, layout};
use crate::{Fault, FaultKind, Timestamp, web::client::client};

/// Validity of a signed request.
const SIGNED_FOR: Duration = Duration::from_secs(60);

/// Maximum size of a response, in bytes.
const RESPONSE_BYTES: usize = 16 << 20;

/// S3 bucket with the prefix of a store.
#[derive(Debug)]
pub(super) struct S3 {
    bucket: AmazonS3,
    prefix: Path,
    client: reqwest::Client,
}

#[derive(Debug, Deserialize)]
struct LifecycleConfiguration {
    #[serde(rename = "Rule", default)]
    rules: Vec<Rule>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Rule {
    status: String,
    prefix: Option<String>,
    filter: Option<Filter>,
    expiration: Option<RuleTime>,
    #[serde(rename = "Transition", default)]
    transitions: Vec<RuleTime>,
}

impl Rule {
    /// Returns whether the rule is enabled for any object of a folder.
    fn applies_to(&self, folder: &str) -> bool {
        let prefix = self
            .filter
            .as_ref()
            .and_then(Filter::prefix)
            .or(self.prefix.as_deref())
            .unwrap_or_default();
        self.status == "Enabled" && (folder.starts_with(prefix) || prefix.starts_with(folder))
    }

    /// Returns the age in days at which the rule deletes an object, or moves it to one of these
    /// storage classes.
    fn earliest_days(&self, classes: &[&str]) -> Option<u64> {
        let moves = self.transitions.iter().filter(|transition| {
            let class = transition.storage_class.as_deref().unwrap_or_default();
            classes.contains(&class)
        });
        // A rule with a date deletes all objects at that date, however young they are.
        self.expiration
            .iter()
            .chain(moves)
            .filter_map(|time| time.days.or(time.date.is_some().then_some(0)))
            .min()
    }
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Filter {
    prefix: Option<String>,
    and: Option<And>,
}

impl Filter {
    fn prefix(&self) -> Option<&str> {
        self.prefix
            .as_deref()
            .or_else(|| self.and.as_ref()?.prefix.as_deref())
    }
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct And {
    prefix: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RuleTime {
    days: Option<u64>,
    date: Option<String>,
    storage_class: Option<String>,
}

/// Storage classes whose objects must be restored before they can be read, which takes hours.
const ARCHIVES: [&str; 2] = ["GLACIER", "DEEP_ARCHIVE"];

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListMultipartUploadsResult {
    #[serde(rename = "Upload", default)]
    uploads: Vec<ListedUpload>,
    is_truncated: Option<bool>,
    next_key_marker: Option<String>,
    next_upload_id_marker: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListedUpload {
    key: String,
    upload_id: String,
    initiated: Option<String>,
}

impl S3 {
    pub(super) fn new(bucket: AmazonS3, prefix: Path) -> Result<Self, Fault> {
        Ok(Self {
            bucket,
            prefix,
            client: client(false)?,
        })
    }

    pub(super) fn signer(&self) -> &dyn Signer {
        &self.bucket
    }

    pub(super) fn prefix(&self) -> &Path {
        &self.prefix
    }

    /// Sends a signed request without a body. Returns the status and the text of the response.
    async fn send(
        &self,
        method: Method,
        key: &str,
        query: &[(&str, &str)],
    ) -> Result<(u16, String), Fault> {
        let unavailable = |error: reqwest::Error| {
            Fault::unavailable(message!("cannot reach the bucket: {}", error.without_url()))
        };
        let options = SignedUrlOptions::default().with_query(query.iter().copied());
        let key = Path::parse(key).map_err(|error| Fault::configuration(error.to_string()))?;
        let url = self
            .bucket
            .signed_url_opts(method.clone(), &key, SIGNED_FOR, &options)
            .await?;
        let mut response = self
            .client
            .request(method, url)
            .send()
            .await
            .map_err(unavailable)?;

        let mut text = Vec::new();
        while let Some(piece) = response.chunk().await.map_err(unavailable)? {
            text.extend_from_slice(&piece);
            if text.len() > RESPONSE_BYTES {
                let detail = "cannot read the response of the bucket: it is too long";
                return Err(Fault::new(FaultKind::TooLarge, detail));
            }
        }
        Ok((
            response.status().as_u16(),
            String::from_utf8_lossy(&text).into_owned(),
        ))
    }

    /// Returns the earliest expiry of bodies. A rule for some bodies counts as a rule for all.
    pub(super) async fn lifecycle(&self) -> Result<Lifecycle, Fault> {
        match self.send(Method::GET, "", &[("lifecycle", "")]).await? {
            (200, text) => {
                let configuration = parse_xml::<LifecycleConfiguration>(&text)?;
                let bodies = self.folder(layout::BODIES);
                let topics = self.folder(layout::TOPICS);
                Ok(match earliest(&configuration, &topics, &[]) {
                    Lifecycle::Never => earliest(&configuration, &bodies, &ARCHIVES),
                    _ => Lifecycle::Wrong(message!(
                        "a rule also deletes {topics}, the list of topics; hint: limit the rule to the prefix {bodies}"
                    )),
                })
            }
            (404, text) if text.contains("NoSuchLifecycleConfiguration") => Ok(Lifecycle::Never),
            (status, text) => Err(refused("read the lifecycle of the bucket", status, &text)),
        }
    }

    /// Returns the prefix of all objects of a folder in the bucket.
    fn folder(&self, folder: &str) -> String {
        format!("{}{folder}/", self.root())
    }

    /// Returns the prefix of all objects of the store in the bucket.
    fn root(&self) -> String {
        if self.prefix.as_ref().is_empty() {
            String::new()
        } else {
            format!("{}/", self.prefix)
        }
    }

    /// Returns the unfinished multipart uploads of this store.
    pub(super) async fn uploads(&self) -> Result<Vec<Upload>, Fault> {
        let root = self.root();
        let mut uploads = Vec::new();
        let mut markers = None::<(String, String)>;

        loop {
            // MinIO would take a prefix as a whole key.
            let mut query = vec![("uploads", "")];
            if let Some((key, id)) = &markers {
                query.extend([
                    ("key-marker", key.as_str()),
                    ("upload-id-marker", id.as_str()),
                ]);
            }
            let (status, text) = self.send(Method::GET, "", &query).await?;
            if status != 200 {
                return Err(refused("list the uploads of the bucket", status, &text));
            }
            let page: ListMultipartUploadsResult = parse_xml(&text)?;

            // The bucket can have uploads of other programs, too.
            let own_uploads = page.uploads.into_iter().filter(|upload| {
                upload
                    .key
                    .strip_prefix(&root)
                    .is_some_and(super::own_keys::is_own_key)
            });
            uploads.extend(own_uploads.map(|upload| {
                Upload {
                    begun: upload
                        .initiated
                        .as_deref()
                        .and_then(Timestamp::parse_rfc3339),
                    key: upload.key,
                    id: upload.upload_id,
                }
            }));

            markers = match (
                page.is_truncated,
                page.next_key_marker,
                page.next_upload_id_marker,
            ) {
                (Some(true), Some(key), Some(id)) => Some((key, id)),
                _ => return Ok(uploads),
            };
        }
    }

    pub(super) async fn abort(&self, upload: &Upload) -> Result<(), Fault> {
        let query = [("uploadId", upload.id.as_str())];
        match self.send(Method::DELETE, &upload.key, &query).await? {
            (200 | 204 | 404, _) => Ok(()),
            (status, text) => Err(refused("abort an upload", status, &text)),
        }
    }
}

fn parse_xml<T: DeserializeOwned>(text: &str) -> Result<T, Fault> {
    from_str(text).map_err(|error| {
        Fault::configuration(message!("cannot read the response of the bucket: {error}"))
    })
}

fn refused(action: &str, status: u16, text: &str) -> Fault {
    let cause = server_words(text).unwrap_or_else(|| Fault::configuration(text).one_line());
    let kind = if status >= 500 || status == 429 {
        FaultKind::Unavailable
    } else {
        FaultKind::Configuration
    };
    let detail = message!("cannot {action}: HTTP status {status}: {cause}");
    Fault::new(kind, detail)
}

/// Returns the earliest time at which any rule deletes objects of a folder, or moves them to one of
/// these storage classes.
fn earliest(configuration: &LifecycleConfiguration, folder: &str, classes: &[&str]) -> Lifecycle {
    const DAY: u64 = 86_400;
    let days = configuration
        .rules
        .iter()
        .filter(|rule| rule.applies_to(folder))
        .filter_map(|rule| rule.earliest_days(classes))
        .min();
    days.map_or(Lifecycle::Never, |days| {
        Lifecycle::After(Duration::from_secs(days.saturating_mul(DAY)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lifecycle_of(rules: &str) -> Lifecycle {
        let text = format!(
            "<LifecycleConfiguration xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">{rules}</LifecycleConfiguration>"
        );
        earliest(&parse_xml(&text).unwrap(), "tiles/geom/", &ARCHIVES)
    }

    fn days(days: u64) -> Lifecycle {
        Lifecycle::After(Duration::from_secs(days * 86_400))
    }

    fn rule(id: &str, rest: &str) -> String {
        format!("<Rule><ID>{id}</ID><Status>Enabled</Status>{rest}</Rule>")
    }

    #[test]
    fn the_earliest_rule_that_holds_for_bodies_counts() {
        let all = rule("all", "<Filter/><Expiration><Days>30</Days></Expiration>");
        let bodies = rule(
            "b",
            "<Filter><Prefix>tiles/</Prefix></Filter><Expiration><Days>14</Days></Expiration>",
        );
        let some = rule(
            "s",
            "<Filter><And><Prefix>tiles/geom/ab</Prefix><Tag><Key>k</Key><Value>v</Value></Tag></And></Filter><Expiration><Days>3</Days></Expiration>",
        );
        let others = rule(
            "o",
            "<Prefix>logs/</Prefix><Expiration><Days>1</Days></Expiration>",
        );
        let off = all.replace("Enabled", "Disabled").replace("30", "1");
        let uploads = rule(
            "u",
            "<Filter/><AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>",
        );

        assert_eq!(
            lifecycle_of(&format!("{all}{others}{off}{uploads}")),
            days(30)
        );
        assert_eq!(lifecycle_of(&format!("{all}{bodies}{others}")), days(14));
        assert_eq!(lifecycle_of(&format!("{all}{bodies}{some}")), days(3));
        assert_eq!(
            lifecycle_of(&format!("{others}{uploads}")),
            Lifecycle::Never
        );

        let moved = |class: &str| {
            rule(
                "m",
                &format!(
                    "<Filter/><Transition><Days>7</Days><StorageClass>STANDARD_IA</StorageClass></Transition><Transition><Days>9</Days><StorageClass>{class}</StorageClass></Transition>"
                ),
            )
        };
        assert_eq!(
            lifecycle_of(&format!("{all}{}", moved("DEEP_ARCHIVE"))),
            days(9)
        );
        assert_eq!(lifecycle_of(&moved("GLACIER_IR")), Lifecycle::Never);
        assert_eq!(lifecycle_of(""), Lifecycle::Never);
    }
}
