//! Waits for the open transactions of other producers, before a topic is read to its end.

use std::{sync::Arc, time::Duration};

use geoclaim_common::{
    Fault,
    clock::Stopwatch,
    kafka::{KafkaSettings, OpenTransactions},
};

use super::blocking;
use crate::{Notice, notice::NoticeList};

/// Time after which the wait is explained. A running producer ends its transaction sooner.
pub(crate) const SILENCE: Duration = Duration::from_secs(2);

/// Maximum wait. By default, the broker aborts the transaction of a killed producer after 60 to 70 s.
pub(crate) const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(75);

/// Waits until the transactions have ended that are open now. Their first record is the end of the
/// topic for a reader. Returns the error for the end of the job if they stay open.
pub async fn wait_for_transactions(
    kafka: &KafkaSettings,
    topic: &str,
    notices: &NoticeList,
) -> Result<Option<Fault>, Fault> {
    let kafka = kafka.clone();
    let name = topic.to_owned();
    let transactions = Arc::new(blocking(move || OpenTransactions::now(&kafka, &name)).await?);

    let waiting = Stopwatch::start();
    let mut is_explained = false;
    loop {
        let transactions = Arc::clone(&transactions);
        let records = blocking(move || transactions.hidden_records()).await?;
        if records == 0 {
            return Ok(None);
        }

        if waiting.elapsed() > TRANSACTION_TIMEOUT {
            return Ok(Some(Fault::unavailable(message!(
                "cannot read topic {topic} to its end: an open transaction of another producer hides {records} of its records; hint: run again when it has ended"
            ))));
        }
        if waiting.elapsed() > SILENCE && !is_explained {
            is_explained = true;
            let topic = topic.to_owned();
            notices.give(Notice::WaitingForTransaction { topic, records });
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
