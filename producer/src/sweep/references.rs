//! Reads all references to bodies.

use std::sync::Arc;

use geoclaim_common::{Digest, Fault};

use super::{
    Sweep, blocking,
    external_sort::BodySorter,
    log::referred,
    strays::{StrayRecords, ignored_values},
};

/// Reads all logs to their ends and writes the digests they refer to into the sorter. Runs outside
/// async threads.
pub(super) async fn read_references(
    sweep: &Sweep,
    mut sorter: BodySorter,
) -> Result<BodySorter, Fault> {
    let marked = ignored_values(&sweep.store).await?;
    let mut strays = StrayRecords::new(sweep.settings.ignored_records.clone(), marked);
    let logs = sweep.logs.clone();
    let counters = Arc::clone(&sweep.counters);
    let read = move || {
        for log in logs {
            let name = log.name().to_owned();
            log.read(&mut |record| {
                // Format the place only for faulty records: a topic can have millions of records.
                let place = || format!("{name}/{}/{}", record.partition, record.offset);
                let Some(value) = record.value else {
                    return Ok(());
                };
                match referred(value) {
                    Ok(None) => {}
                    Ok(Some(digest)) => {
                        counters.reference();
                        sorter.reference(&digest)?;
                    }
                    // A damaged record may refer to any body: a person must check it first.
                    Err(fault) => {
                        if strays.add(place(), value, &fault) {
                            for digest in Digest::lookalikes(value) {
                                sorter.reference(&digest)?;
                            }
                        }
                    }
                }
                Ok(())
            })?;
        }
        Ok((sorter, strays))
    };
    let (sorter, strays) = blocking(read).await?;
    strays.mark(&sweep.store).await?;
    strays.check()?;
    Ok(sorter)
}
