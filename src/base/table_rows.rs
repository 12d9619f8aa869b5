//! Reads any input of a publisher as the rows of a table, for a comparison with the state.

use std::collections::BTreeSet;

use geoclaim_common::{Fault, Setting, schema::ColumnType};
use geoclaim_consumer::sink::wkb_of_body;
use geoclaim_geometry::geojson::ScanOptions;
use geoclaim_producer::{
    IdRule, PublishSettings, Source,
    read::{InputBody, InputNotes, ReadOptions, ReadProblem, at},
    source::InputRun,
};
use geoclaim_shard::{
    HandlerTable,
    plumbing::{RowCollector, Worker, failed},
};

/// Returns the rows of some sources, for [`ConsumeJob::verify_rows`](crate::ConsumeJob::verify_rows). They get their
/// ids and their CRS as from a publisher with these settings. A row that cannot be read fails the job.
pub fn table_rows(sources: Vec<Source>, settings: PublishSettings) -> HandlerTable {
    HandlerTable(Box::new(move |worker| read(sources, &settings, worker)))
}

fn read(
    sources: Vec<Source>,
    settings: &PublishSettings,
    worker: &Worker,
) -> Result<RowCollector, Fault> {
    let mut run = InputRun::new(settings.id_rule.clone(), None);
    run.is_verified = true;
    let options = ReadOptions {
        max_bytes: settings.body_bytes,
        crs: settings.measure.scan.crs,
        spool: worker.spool().clone(),
        ..ReadOptions::default()
    };
    let notes = InputNotes::default();
    let mut table = RowCollector::new(worker);
    let mut key = BTreeSet::from_iter(settings.id_rule.columns().to_vec());
    // The GeoJSON that databases write has the key among the properties.
    let id_column = IdRule::Property("id".to_owned());

    worker.begin("rows read");
    for source in sources {
        let name = source.name().to_owned();
        let bodies = source.in_run(run.clone()).bodies(options.clone(), &notes);
        if let Some(facts) = bodies.table() {
            // A column in which all geometries are null is compared too.
            table.content.has_geometry |= !facts.geometries.is_absent;
            if settings.id_rule == IdRule::Member {
                key.extend(facts.key.columns.clone());
            }
        }
        for column in bodies.declared().unwrap_or_default().0.columns {
            if column.kind == ColumnType::Float32 {
                table.content.real_columns.insert(column.name);
            }
        }

        for body in bodies {
            worker.count()?;
            let unreadable = |problem: ReadProblem| {
                let place = at(&name, &problem.place);
                let detail = message!("cannot verify the rows: {place}: {}", problem.problem);
                if problem.is_failure {
                    Fault::unavailable(detail)
                } else {
                    Fault::malformed(detail)
                }
            };
            let mut body = body.map_err(unreadable)?;
            let (members, wkb) = body
                .accept(&notes, |raw, crs| {
                    wkb_of_body(&raw.bytes, &ScanOptions::for_crs(crs))
                        .map_err(|error| raw.problem(&error))
                })
                .map_err(unreadable)?;

            let InputBody { raw, crs, .. } = body;
            let mut rule = &settings.id_rule;
            if *rule == IdRule::Member && members.id.is_none() {
                rule = &id_column;
                key.insert("id".to_owned());
            }
            let id = rule
                .feature_id(&raw.bytes, &members, raw.place.index)
                .map_err(|problem| {
                    unreadable(ReadProblem::new(raw.place, problem))
                        .advising("name the column that has the ids of the features")
                        .about(Setting::IdColumns)
                })?;
            let properties =
                String::from_utf8_lossy(&raw.bytes[members.properties.unwrap_or_default()]);
            table
                .push(&id, &properties, &wkb.unwrap_or_default(), crs.epsg())
                .map_err(failed)?;
        }
    }

    // A property of the features can have the name of the key, and other values.
    table.content.columns.retain(|name| !key.contains(name));
    Ok(table)
}
