//! Verifies the layer of each table of a template.

use geoclaim_common::Fault;

use super::ConsumeJob;
use crate::{JobFuture, Verified, template::TopicTemplate};

/// Verifies one layer after the other. `verify` gets the job that consumes its table.
///
/// The failure of a table is the flaw of its layer. If all fail, the settings or a server are the cause, and the
/// last error is returned.
pub(super) async fn verify_tables(
    mut job: ConsumeJob,
    template: &TopicTemplate,
    verify: impl Fn(ConsumeJob) -> JobFuture<Verified>,
) -> Result<Verified, Fault> {
    job.check_template()?;
    job.connection = job.connection.for_tables();
    let tables = match job.tables.clone() {
        Some(chosen) => chosen,
        None => {
            let store = job.connection.readable_store().await?;
            template.tables_in(&store).await?
        }
    };

    let budgets = job.shared_budgets();
    let mut failure = Some(template.without_tables());
    let mut all = Verified {
        behind: Some(0),
        ..Verified::default()
    };
    for table in tables {
        let consumer = job.for_table(&table, 1, &budgets);
        let topic = consumer.connection.topic_name().to_owned();
        let layer = consumer.options.layer.clone();
        let part = match verify(consumer).await {
            Ok(verified) => {
                failure = None;
                all.add_counts(&verified);
                verified
            }
            Err(fault) => {
                let layer_flaw = Some(fault.one_line());
                failure = failure.and(Some(fault));
                Verified {
                    layer_flaw,
                    ..Verified::default()
                }
            }
        };
        all.tables.push(Verified {
            table: Some(table),
            topic: Some(topic),
            layer,
            ..part
        });
    }
    failure.map_or(Ok(all), Err)
}
