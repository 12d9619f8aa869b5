//! Authentication at Amazon MSK with IAM: `sasl.mechanism=AWS_MSK_IAM`.
//!
//! librdkafka lacks this mechanism. MSK also accepts `OAUTHBEARER`, with a signed URL as the token.
//! Each client asks its context for that token.

use std::error::Error;

use rdkafka::{ClientConfig, client::OAuthToken};

use super::{KafkaProperties, token_file};
use crate::{Fault, FaultKind, Setting};

/// Value of `sasl.mechanism`, as in Java clients.
const MECHANISM: &str = "AWS_MSK_IAM";

/// Start of the `sasl.oauthbearer.config` of such a client. The region follows.
const REGION_PREFIX: &str = "awsRegion=";

/// Start of the reason for a missing token, if a retry can succeed.
pub(super) const UNAVAILABLE: &str = "IAM is unavailable: ";

/// Start of any other reason for a missing token.
pub(super) const REFUSED: &str = "no token: ";

/// Defines the items of a `ClientContext` that give its client tokens.
macro_rules! signs_tokens {
    () => {
        const ENABLE_REFRESH_OAUTH_TOKEN: bool = true;

        fn generate_oauth_token(
            &self,
            config: Option<&str>,
        ) -> Result<rdkafka::client::OAuthToken, Box<dyn std::error::Error>> {
            $crate::kafka::iam::token(config)
        }
    };
}
pub(super) use signs_tokens;

fn is_used(properties: &KafkaProperties) -> bool {
    properties
        .get("sasl.mechanism")
        .is_some_and(|mechanism| mechanism.eq_ignore_ascii_case(MECHANISM))
}

/// Returns the region in the name of a broker, or else that of the environment.
fn region(brokers: &str) -> Option<String> {
    brokers
        .split(',')
        .find_map(region_of_broker)
        .or_else(region_of_environment)
}

fn region_of_broker(broker: &str) -> Option<String> {
    let (name, _) = broker.split_once(".amazonaws.com")?;
    let (service, region) = name.rsplit_once('.')?;
    service.contains(".kafka").then(|| region.to_owned())
}

fn region_of_environment() -> Option<String> {
    ["AWS_REGION", "AWS_DEFAULT_REGION"]
        .into_iter()
        .find_map(|name| std::env::var(name).ok().filter(|region| !region.is_empty()))
}

/// Checks that a client can sign tokens, if it needs them.
pub(super) fn validate(brokers: &str, properties: &KafkaProperties) -> Result<(), Fault> {
    let cannot = |why| Fault::configuration(message!("cannot use {MECHANISM}: {why}"));
    if !is_used(properties) {
        Ok(())
    } else if !cfg!(feature = "msk") {
        let why = message!("it is not compiled in; hint: build with the Cargo feature msk");
        Err(cannot(why).about(Setting::CargoFeatures))
    } else if region(brokers).is_none() {
        Err(cannot(message!(
            "the names of the brokers have no region; hint: set AWS_REGION"
        )))
    } else {
        Ok(())
    }
}

/// Replaces the mechanism by the one that librdkafka has.
pub(super) fn complete(brokers: &str, properties: &KafkaProperties, config: &mut ClientConfig) {
    if is_used(properties) {
        let region = region(brokers).unwrap_or_default();
        config.set("sasl.mechanism", "OAUTHBEARER").set(
            "sasl.oauthbearer.config",
            format!("{REGION_PREFIX}{region}"),
        );
    }
}

/// Returns a token for a client with this `sasl.oauthbearer.config`. Blocks.
pub(super) fn token(config: Option<&str>) -> Result<OAuthToken, Box<dyn Error>> {
    let config = config.unwrap_or_default();
    let token = if let Some(region) = config.strip_prefix(REGION_PREFIX) {
        sign_token(region)
    } else if config.starts_with(token_file::SCHEME) {
        token_file::read(config)
    } else {
        return Err("sasl.oauthbearer.method is not oidc".into());
    };
    token.map_err(|fault| match fault.kind {
        FaultKind::Unavailable => format!("{UNAVAILABLE}{}", fault.message.sentence()).into(),
        _ => format!("{REFUSED}{}", fault.message.sentence()).into(),
    })
}

#[cfg(not(feature = "msk"))]
fn sign_token(_region: &str) -> Result<OAuthToken, Fault> {
    Err(Fault::configuration("the feature msk is not compiled in"))
}

#[cfg(feature = "msk")]
use super::iam_token::sign_token;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_region_comes_from_the_name_of_a_broker() {
        for (brokers, expected) in [
            ("b-1.a.b.c2.kafka.eu-west-1.amazonaws.com:9098", "eu-west-1"),
            (
                "x:1, boot-a.c1.kafka-serverless.us-east-2.amazonaws.com:9098",
                "us-east-2",
            ),
            (
                "b-1.a.b.c2.kafka.cn-north-1.amazonaws.com.cn:9098",
                "cn-north-1",
            ),
        ] {
            assert_eq!(region(brokers).as_deref(), Some(expected));
        }
    }
}
