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
const REUSE_TIME: Duration = Duration::from_secs(30);

fn cannot_sign(error: impl Display) -> Fault {
    Fault::configuration(message!("cannot sign a token for MSK: {error}"))
}

/// Returns a new token for the clusters of a region. Blocks.
pub(super) fn sign_token(region: &str) -> Result<OAuthToken, Fault> {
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
    if let Some((age, credentials)) = latest.as_ref()
        && age.elapsed() < REUSE_TIME
    {
        return Ok(credentials.clone());
    }

    // The calling thread can belong to a runtime, in which no other may block.
    let search = std::thread::spawn(|| {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(cannot_sign)?;
        runtime.block_on(aws_credential())
    });
    let aws = search
        .join()
        .map_err(|_| cannot_sign("the search for credentials has failed"))??;

    let credentials = Credentials::new(
        &aws.key_id,
        &aws.secret_key,
        aws.token.clone(),
        None,
        "geoclaim",
    );
    *latest = Some((Stopwatch::start(), credentials.clone()));
    Ok(credentials)
}

/// Returns the URL that Amazon MSK takes as proof of an IAM identity, presigned with SigV4.
fn signed_url(region: &str, credentials: Credentials, now: Timestamp) -> Result<Url, Fault> {
    let url = format!("https://kafka.{region}.amazonaws.com/?Action=kafka-cluster%3AConnect");
    let mut url = Url::parse(&url).map_err(cannot_sign)?;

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
        .map_err(cannot_sign)?;

    let body = SignableBody::Bytes(&[]);
    let request =
        SignableRequest::new("GET", url.as_str(), std::iter::empty(), body).map_err(cannot_sign)?;
    let signature = sign(request, &parameters.into()).map_err(cannot_sign)?;
    url.query_pairs_mut()
        .extend_pairs(signature.output().params())
        .append_pair(
            "User-Agent",
            concat!("geoclaim/", env!("CARGO_PKG_VERSION")),
        );
    Ok(url)
}
