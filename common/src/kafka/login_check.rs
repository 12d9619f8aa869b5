//! Finds out that the brokers no longer accept a running job, as after a change of its password.
//!
//! librdkafka reports a refusal, a cut handshake and a busy token server with the same code, and reports
//! no successful login. So after any of these errors, the job logs in as a starting one would.

use std::time::Duration;

use super::{KafkaSettings, contact::with_metadata, group_list::OFFSETS_TOPIC};
use crate::{
    Fault, FaultKind,
    clock::{Stopwatch, TEST_SPEED, short_duration},
    task::blocking,
};

/// Time for which refused logins count as an outage.
const REFUSAL_TIME: Duration = Duration::from_secs(300);

/// Pause between two trial logins.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Completes with the brokers' refusal when they have refused the logins of a job for five minutes, and
/// none has succeeded. Opens no connection while the clients of the job report no failed login.
pub async fn refused_logins(settings: KafkaSettings) -> Fault {
    let logins = settings.logins();
    let refusal_time = REFUSAL_TIME / *TEST_SPEED;
    let limit = short_duration(refusal_time);
    // Outages between the refusals do not count.
    let mut refused_for: Option<Duration> = None;

    loop {
        let since_trial = Stopwatch::start();
        tokio::time::sleep(CHECK_INTERVAL).await;
        if !logins.take_failure() && refused_for.is_none() {
            continue;
        }

        let trial = settings.without_job();
        // The answer about the topic does not matter, so the login needs no permission.
        match blocking(move || with_metadata(&trial, OFFSETS_TOPIC, |_, _| Ok(()))).await {
            Ok(()) => refused_for = None,
            Err(fault) if fault.kind == FaultKind::Configuration => {
                let refused = refused_for.get_or_insert_with(|| {
                    tracing::warn!(
                        detail = fault.one_line(),
                        "the brokers refuse the login; the job ends if that lasts for {limit}"
                    );
                    Duration::ZERO
                });
                *refused += since_trial.elapsed();
                if *refused > refusal_time {
                    return fault.advising(message!("each login has been refused for {limit}, and only a restart reads a changed secret"
                    ));
                }
            }
            // An outage neither ends the refusal nor proves it.
            Err(_) => {}
        }
    }
}
