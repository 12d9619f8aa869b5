//! Token for Amazon MSK: a URL that is signed with the AWS credentials of the process.

use std::{
    fmt::Display,
    time::{Duration, UNIX_EPOCH},
};

use aws_credential_types::Credentials;
use aws_sigv4::{
    http_request::{SignableBody, SignableRequest, SignatureLocation, SigningSettings, sign},
    sign::v4::SigningParams,
};
use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use parking_lot::Mutex;
use rdkafka::client::OAuthToken;
use url::Url;

use crate::{
    Clock as _, Fault, Timestamp,
    clock::{Stopwatch, SystemClock},
    store::aws_credential,
};

/// Time for which MSK accepts a signature.
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(900);

/// Time after which a client needs a new token. Temporary credentials can expire before the
/// signature does.
const TOKEN_LIFETIME: Duration = Duration::from_secs(240);

/// Time for which credentials are used again. A command opens many clients.
const REUSE: Duration = Duration::from_secs(30);

fn cannot(error: impl Display) -> Fault {
    Fault::configuration(format!("cannot sign a token for MSK: {error}"))
}

/// Returns a new token for the clusters of a region. Blocks.
pub(super) fn signed(region: &str) -> Result<OAuthToken, Fault> {
    let now = SystemClock.now();
    let url = signed_url(region, credentials()?, now)?;
    Ok(OAuthToken {
        token: BASE64_URL_SAFE_NO_PAD.encode(url.as_str()),
        principal_name: "geoclaim".to_owned(),
        lifetime_ms: now.after(TOKEN_LIFETIME).as_millis(),
    })
}

/// Returns the credentials that a store in S3 would use. Blocks.
fn credentials() -> Result<Credentials, Fault> {
    static LATEST: Mutex<Option<(Stopwatch, Credentials)>> = Mutex::new(None);
    let mut latest = LATEST.lock();
    if let Some((_, found)) = latest.as_ref().filter(|(age, _)| age.elapsed() < REUSE) {
        return Ok(found.clone());
    }
    let find = || {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().build().map_err(cannot)?;
        runtime.block_on(aws_credential())
    };
    // The calling thread can belong to a runtime, in which no other may block.
    let found = std::thread::spawn(find)
        .join()
        .map_err(|_| cannot("the search for credentials has failed"))??;
    let (id, secret, session) = (&found.key_id, &found.secret_key, found.token.clone());
    let found = Credentials::new(id, secret, session, None, "geoclaim");
    *latest = Some((Stopwatch::start(), found.clone()));
    Ok(found)
}

fn signed_url(region: &str, credentials: Credentials, now: Timestamp) -> Result<Url, Fault> {
    let url = format!("https://kafka.{region}.amazonaws.com/?Action=kafka-cluster%3AConnect");
    let mut url = Url::parse(&url).map_err(cannot)?;
    let mut settings = SigningSettings::default();
    settings.signature_location = SignatureLocation::QueryParams;
    settings.expires_in = Some(SIGNATURE_LIFETIME);
    let identity = credentials.into();
    let parameters = SigningParams::builder()
        .identity(&identity)
        .region(region)
        .name("kafka-cluster")
        .time(UNIX_EPOCH + now.since(Timestamp::from_millis(0)))
        .settings(settings)
        .build()
        .map_err(cannot)?;
    let body = SignableBody::Bytes(&[]);
    let request = SignableRequest::new("GET", url.as_str(), std::iter::empty(), body);
    let signed = sign(request.map_err(cannot)?, &parameters.into()).map_err(cannot)?;
    url.query_pairs_mut()
        .extend_pairs(signed.output().params())
        .append_pair(
            "User-Agent",
            concat!("geoclaim/", env!("CARGO_PKG_VERSION")),
        );
    Ok(url)
}
