//! Reads all references to bodies.

use std::sync::Arc;

use geoclaim_common::{Digest, Fault};

use super::{
    Sweep, blocking,
    external_sort::BodySorter,
    log::referenced_body,
    undecodable::{UndecodableRecords, ignored_values},
};

/// Reads all logs to their ends and writes the digests they refer to into the sorter. Runs outside
/// async threads.
pub(super) async fn read_references(
    sweep: &Sweep,
    mut sorter: BodySorter,
) -> Result<BodySorter, Fault> {
    let marked_values = ignored_values(&sweep.store).await?;
    let mut undecodable =
        UndecodableRecords::new(sweep.settings.ignored_records.clone(), marked_values);
    let logs = sweep.logs.clone();
    let counters = Arc::clone(&sweep.counters);

    let (sorter, undecodable) = blocking(move || {
        for log in logs {
            let name = log.name();
            log.read(&mut |record| {
                let Some(value) = record.value else {
                    return Ok(());
                };
                match referenced_body(value) {
                    Ok(None) => {}
                    Ok(Some(digest)) => {
                        counters.bodies.lock().references += 1;
                        sorter.reference(&digest)?;
                    }
                    // A damaged record may refer to any body: a person must check it first.
                    Err(fault) => {
                        let position = format!("{name}/{}/{}", record.partition, record.offset);
                        // If a person has had it ignored, all that looks like a digest in it counts
                        // as a reference.
                        if undecodable.add(position, value, &fault) {
                            for digest in Digest::lookalikes(value) {
                                sorter.reference(&digest)?;
                            }
                        }
                    }
                }
                Ok(())
            })?;
        }
        Ok((sorter, undecodable))
    })
    .await?;

    undecodable.mark(&sweep.store).await?;
    undecodable.check()?;
    Ok(sorter)
}
