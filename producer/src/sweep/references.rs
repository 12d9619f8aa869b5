//! Reads all references to bodies.

use std::sync::Arc;

use geoclaim_common::{Digest, Fault, Setting};

use super::{
    ReferenceLog, SweepCounters, SweepSettings, blocking, external_sort::BodySorter, log::referred,
};

/// Reads all logs to their ends and writes the digests they refer to into the sorter. Runs outside
/// async threads.
pub(super) async fn read_references(
    logs: Vec<Arc<dyn ReferenceLog>>,
    mut sorter: BodySorter,
    settings: &SweepSettings,
    counters: &Arc<SweepCounters>,
) -> Result<BodySorter, Fault> {
    let ignored_records = settings.ignored_records.clone();
    let counters = Arc::clone(counters);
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
                        if !ignored_records.contains(&place()) {
                            return Err(undecodable(&place(), &fault));
                        }
                        for digest in Digest::lookalikes(value) {
                            sorter.reference(&digest)?;
                        }
                    }
                }
                Ok(())
            })?;
        }
        Ok(sorter)
    };
    blocking(read).await
}

fn undecodable(place: &str, fault: &Fault) -> Fault {
    Fault::configuration(format!(
        "cannot decode record {place}: {}; it may refer to any body; check it, then let the sweep ignore {place}",
        fault.one_line()
    )).about(Setting::IgnoredRecords)
}
