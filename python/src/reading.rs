//! Arguments of `push` that say how its features are read, identified and sent.

use geoclaim::{
    Fault, FileOptions, IdRule, PublishSettings, PushJob, Source,
    areas::Bbox,
    envelope::EnvelopeForm,
    input::{EventUnit, LongEdges, Validity},
};
use geoclaim_geometry::{geojson::BodyCrs, system::declared_crs};
use pyo3::prelude::*;

use crate::error::unusable;

/// The arguments as Python has them.
#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct ReadingArguments {
    bbox: Option<Vec<f64>>,
    crs: Option<String>,
    ignore_crs: bool,
    id_rule: Option<String>,
    table_id: Vec<(String, String)>,
    unit: String,
    strict: bool,
    long_edges: String,
    max_body: Option<u64>,
    inline_limit: Option<usize>,
    envelope: String,
    input_region: Option<String>,
    input_endpoint: Option<String>,
}

/// Returns the one of the `choices` that an argument names.
pub(crate) fn chosen<T: Clone>(
    argument: &str,
    name: &str,
    choices: &[(&str, T)],
) -> Result<T, Fault> {
    if let Some((_, value)) = choices.iter().find(|(known, _)| *known == name) {
        return Ok(value.clone());
    }
    let names: Vec<_> = choices
        .iter()
        .map(|(known, _)| format!("{known:?}"))
        .collect();
    let cause = format!("it is unknown; give {}", names.join(" or "));
    Err(unusable(&format!("{argument}={name:?}"), cause))
}

fn id_rule(argument: &str, name: &str) -> Result<IdRule, Fault> {
    let rules = [
        ("member", IdRule::Member),
        ("index", IdRule::Index),
        ("content", IdRule::Content),
    ];
    chosen(argument, name, &rules)
}

pub(crate) fn long_edges(name: &str) -> Result<LongEdges, Fault> {
    let choices = [
        ("auto", LongEdges::Auto),
        ("reject", LongEdges::Reject),
        ("suspect", LongEdges::Suspect),
        ("cross", LongEdges::Cross),
    ];
    chosen("long_edges", name, &choices)
}

impl ReadingArguments {
    fn crs(&self) -> Result<Option<BodyCrs>, Fault> {
        self.crs
            .as_deref()
            .map(declared_crs)
            .transpose()
            .map_err(|cause| unusable("crs", cause))
    }

    pub(crate) fn complete_options(&self, options: &mut FileOptions) -> Result<(), Fault> {
        options.bucket.region.clone_from(&self.input_region);
        options.bucket.endpoint.clone_from(&self.input_endpoint);
        options.within = match self.bbox.as_deref() {
            None => None,
            Some(&[west, south, east, north]) => Some(
                Bbox::new(west, south, east, north)
                    .map_err(|cause| unusable("bbox", cause.to_string()))?,
            ),
            Some(_) => {
                let cause = "it has not four numbers; give west, south, east and north";
                return Err(unusable("bbox", cause));
            }
        };
        Ok(())
    }

    pub(crate) fn complete_settings(&self, settings: &mut PublishSettings) -> Result<(), Fault> {
        let forms = [
            ("geoclaim", EnvelopeForm::Geoclaim),
            ("cloudevents", EnvelopeForm::CloudEvents),
        ];
        let units = [("feature", EventUnit::Feature), ("body", EventUnit::Body)];

        settings.event_unit = chosen("unit", &self.unit, &units)?;
        let ignored = self.ignore_crs.then_some(BodyCrs::IgnoredMember);
        settings.measure.scan.crs = self.crs()?.or(ignored).unwrap_or_default();
        if self.strict {
            settings.measure.scan.validity = Validity::Strict;
        }
        settings.measure.long_edges = long_edges(&self.long_edges)?;
        settings.form = chosen("envelope", &self.envelope, &forms)?;
        settings.body_bytes = self.max_body.unwrap_or(settings.body_bytes);
        settings.inline_limit_bytes = self.inline_limit.unwrap_or(settings.inline_limit_bytes);
        Ok(())
    }

    pub(crate) fn with_crs(&self, mut source: Source) -> Source {
        if self.ignore_crs {
            source = source.ignoring_crs();
        }
        if matches!(self.crs(), Ok(Some(BodyCrs::Wgs84))) {
            source = source.in_wgs84();
        }
        source
    }

    pub(crate) fn with_id_rules(&self, mut job: PushJob) -> Result<PushJob, Fault> {
        if let Some(name) = &self.id_rule {
            job = job.id_rule(id_rule("id_rule", name)?);
        }
        for (table, name) in &self.table_id {
            job = job.table_id_rule(table, id_rule("table_id", name)?);
        }
        Ok(job)
    }
}
