//! Profiles of the AWS tools, in `~/.aws/config` and `~/.aws/credentials`.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::FutureExt as _;
use object_store::{
    CredentialProvider,
    aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredential},
};
use reqsign_aws_core::{Profile, SharedConfig};
use reqsign_core::{
    CommandExecute, CommandOutput, Context, Error, ErrorKind, FileRead, HttpSend, OsEnv, Result,
    crypto::CryptoProvider,
};
use ring::{digest, hmac};
use tokio::sync::Mutex;

use super::roles;
use crate::{
    Clock as _, Fault, FaultKind,
    clock::{Stopwatch, SystemClock},
    fault::with_sources,
    web::client::client,
};

/// Settings of which a profile with credentials has at least one.
const CREDENTIAL_SETTINGS: [&str; 5] = [
    "aws_access_key_id",
    "credential_process",
    "role_arn",
    "sso_session",
    "sso_start_url",
];

/// Time for which credentials without an expiry are used. Tools replace them in the files.
const DEFAULT_LIFETIME: Duration = Duration::from_secs(60);

/// Time before their expiry at which credentials are renewed, in seconds.
const MARGIN_SECONDS: i64 = 120;

/// Completes the settings of the environment with those of the AWS profile.
pub(super) fn complete(
    mut builder: AmazonS3Builder,
) -> std::result::Result<AmazonS3Builder, Fault> {
    let has = |key| builder.get_config_value(&key).is_some();
    let is_named = std::env::var_os("AWS_PROFILE").is_some();
    let has_keys = has(Key::AccessKeyId) || (has(Key::WebIdentityTokenFile) && !is_named);
    let has_region = has(Key::Region);
    let has_endpoint = has(Key::Endpoint) || has(Key::S3Endpoint);

    let context = Context::new().with_env(OsEnv).with_file_read(Machine);
    // `Machine` reads files without waiting.
    let profile = match SharedConfig::new().load(&context).now_or_never() {
        Some(Ok(profile)) => profile,
        Some(Err(error)) if !has_keys => {
            return Err(Fault::configuration(message!(
                "cannot read the AWS profiles: {error}; hint: correct ~/.aws/config and ~/.aws/credentials"
            )));
        }
        _ => return Ok(builder),
    };

    let has_any = |names: &[&str]| names.iter().any(|name| profile.get(name).is_some());
    let gives_credentials = !has_keys && has_any(&CREDENTIAL_SETTINGS);
    if is_named
        && !has_keys
        && !gives_credentials
        && !has_any(&["region", "endpoint_url", "services"])
    {
        return Err(Fault::configuration(message!(
            "cannot use the AWS profile {}: ~/.aws/config and ~/.aws/credentials have no settings for it; hint: correct AWS_PROFILE",
            profile.name()
        )));
    }

    if !has_region && let Some(region) = profile.region() {
        builder = builder.with_region(region);
    }
    // Keys of the environment can be for another server than the default profile.
    if !has_endpoint
        && (is_named || gives_credentials)
        && let Some(endpoint) = endpoint_of(&context, &profile)?
    {
        builder = builder.with_endpoint(endpoint);
    }
    if !gives_credentials {
        return Ok(builder);
    }

    let context = context
        .with_command_execute(Machine)
        .with_crypto(Machine)
        .with_http_send(Machine);
    Ok(builder.with_credentials(Arc::new(ProfileKeys {
        context,
        profile,
        cached: Mutex::default(),
    })))
}

/// Returns the endpoint of S3: that in the `services` of a profile, or else the general one.
fn endpoint_of(context: &Context, profile: &Profile) -> std::result::Result<Option<String>, Fault> {
    let variable = context.env_var("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS");
    let ignores_endpoints = variable
        .as_deref()
        .or(profile.get("ignore_configured_endpoint_urls"))
        .is_some_and(|value| value.eq_ignore_ascii_case("true"));
    if ignores_endpoints {
        return Ok(None);
    }
    let general = profile.endpoint_url().map(str::to_owned);
    let Some(services) = profile.get("services").filter(|name| !name.is_empty()) else {
        return Ok(general);
    };

    // `reqsign` does not give out such a section.
    let config_file = context.env_var("AWS_CONFIG_FILE");
    let config = context
        .expand_home_dir(config_file.as_deref().unwrap_or("~/.aws/config"))
        .and_then(|path| std::fs::read_to_string(path).ok())
        .unwrap_or_default();
    let mut lines = config
        .lines()
        .filter(|line| !line.trim().starts_with(['#', ';']));
    if !lines.any(|line| is_services_header(line, services)) {
        return Err(Fault::configuration(message!(
            "cannot use the AWS profile {}: the section [services {services}] is missing; hint: correct ~/.aws/config",
            profile.name()
        )));
    }

    let section = lines.take_while(|line| !line.trim().starts_with('['));
    Ok(s3_endpoint_in(section).map(str::to_owned).or(general))
}

/// Returns whether a line is `[services NAME]`.
fn is_services_header(line: &str, name: &str) -> bool {
    line.trim()
        .strip_prefix('[')
        .and_then(|rest| rest.split_once(']'))
        .is_some_and(|(header, _)| header.split_whitespace().eq(["services", name]))
}

/// Returns the `endpoint_url` that is indented below `s3 =` in the lines of a section.
fn s3_endpoint_in<'a>(section: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let indent = |name: &str| name.len() - name.trim_start().len();
    let mut settings = section.filter_map(|line| line.split_once('='));
    let (s3, _) = settings.find(|(name, _)| name.trim() == "s3")?;
    let (_, value) = settings
        .take_while(|(name, _)| indent(name) > indent(s3))
        .find(|(name, _)| name.trim() == "endpoint_url")?;
    value.split_whitespace().next()
}

/// Source of the credentials of a profile.
struct ProfileKeys {
    context: Context,
    profile: Profile,
    /// Credentials, their age, and the age up to which they are used.
    cached: Mutex<Option<(Arc<AwsCredential>, Stopwatch, Duration)>>,
}

impl ProfileKeys {
    /// Converts an error in the search for credentials.
    fn store_error(&self, error: &Error, has_worked: bool) -> object_store::Error {
        // Credentials that have worked have expired, and someone can renew them.
        let is_temporary =
            has_worked || error.is_retryable() || error.kind() == ErrorKind::RateLimited;
        let kind = if is_temporary {
            FaultKind::Unavailable
        } else {
            FaultKind::Configuration
        };

        let detail = message!(
            "cannot use the AWS profile {}: {}; hint: check it with aws sts get-caller-identity",
            self.profile.name(),
            with_sources(error).trim_end()
        );
        object_store::Error::Generic {
            store: "S3",
            source: Fault::new(kind, detail).into(),
        }
    }
}

impl std::fmt::Debug for ProfileKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.profile.name())
    }
}

#[async_trait]
impl CredentialProvider for ProfileKeys {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let mut cached = self.cached.lock().await;
        if let Some((keys, age, lifetime)) = &*cached
            && age.elapsed() < *lifetime
        {
            return Ok(Arc::clone(keys));
        }

        let credential = roles::credentials(&self.context, self.profile.name())
            .await
            .map_err(|error| self.store_error(&error, cached.is_some()))?;

        let lifetime = credential.expires_in.map_or(DEFAULT_LIFETIME, |expiry| {
            let seconds_left = expiry.as_second() - SystemClock.now().as_millis() / 1_000;
            Duration::from_secs((seconds_left - MARGIN_SECONDS).max(1).unsigned_abs())
        });
        let keys = Arc::new(AwsCredential {
            key_id: credential.access_key_id,
            secret_key: credential.secret_access_key,
            token: credential.session_token,
        });
        *cached = Some((Arc::clone(&keys), Stopwatch::start(), lifetime));
        Ok(keys)
    }
}

/// Files, programs, network and digests for `reqsign`.
#[derive(Debug)]
struct Machine;

fn failed(error: impl std::error::Error) -> Error {
    Error::unexpected(with_sources(&error))
}

impl FileRead for Machine {
    async fn file_read(&self, path: &str) -> Result<Vec<u8>> {
        std::fs::read(path).map_err(failed)
    }
}

impl CommandExecute for Machine {
    async fn command_execute(&self, program: &str, args: &[&str]) -> Result<CommandOutput> {
        let mut command = std::process::Command::new(program);
        command.args(args);
        let output = crate::task::spawn_blocking(move || command.output())
            .await
            .map_err(failed)?
            .map_err(failed)?;
        Ok(CommandOutput {
            status: output.status.code().unwrap_or(-1),
            stdout: output.stdout,
            stderr: output.stderr,
        })
    }
}

impl HttpSend for Machine {
    async fn http_send(&self, request: http::Request<Bytes>) -> Result<http::Response<Bytes>> {
        let retryable = |error: reqwest::Error| failed(error.without_url()).set_retryable(true);
        let request = request.try_into().map_err(failed)?;
        let response = client(false).map_err(failed)?.execute(request).await;
        let (head, body) = http::Response::from(response.map_err(retryable)?).into_parts();
        let body = http_body_util::BodyExt::collect(body)
            .await
            .map_err(retryable)?
            .to_bytes();
        Ok(http::Response::from_parts(head, body))
    }
}

fn array<const BYTES: usize>(digest: impl AsRef<[u8]>) -> Result<[u8; BYTES]> {
    digest.as_ref().try_into().map_err(failed)
}

impl CryptoProvider for Machine {
    fn sha1(&self, input: &[u8]) -> Result<[u8; 20]> {
        array(digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, input))
    }

    fn sha256(&self, input: &[u8]) -> Result<[u8; 32]> {
        array(digest::digest(&digest::SHA256, input))
    }

    fn hmac_sha1(&self, key: &[u8], input: &[u8]) -> Result<[u8; 20]> {
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, key);
        array(hmac::sign(&key, input))
    }

    fn hmac_sha256(&self, key: &[u8], input: &[u8]) -> Result<[u8; 32]> {
        array(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), input))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_endpoint_below_s3_is_that_of_s3() {
        let section =
            "sts =\n  endpoint_url = http://a.test\ns3 =\n  endpoint_url = http://b.test # ours";
        assert_eq!(s3_endpoint_in(section.lines()), Some("http://b.test"));

        let section = "s3 =\n  region = x\nsts =\n  endpoint_url = http://a.test";
        assert_eq!(s3_endpoint_in(section.lines()), None);
    }
}
