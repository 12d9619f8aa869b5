//! Fetches all rows of an ArcGIS layer, or none.
//!
//! Paging by offset can repeat and lose rows. So the download lists the ids, fetches the rows by
//! their ids, checks that each has arrived once, and lists the ids again.

use std::path::Path;

use geoclaim_common::{
    Fault, FaultKind, Setting,
    fault::{RetrySettings, pause},
};
use serde_json::Value;

use super::{
    FetchedFile,
    esri_ids::IdListing,
    esri_layer::EsriLayer,
    esri_pages::RowDownload,
    esri_query::{AttemptError, LayerQuery},
    esri_service::EsriService,
    service_layer::ServiceLayer,
    staging::StagedLayer,
};
use crate::source::FileOptions;

/// Maximum number of attempts to read a layer that changes meanwhile.
const MAX_ATTEMPTS: u32 = 3;

/// Writes the layer into a GeoPackage in `folder`. Starts again, up to [`MAX_ATTEMPTS`] times in
/// all, if the responses contradict each other.
pub(super) async fn fetch(
    service: EsriService<'_>,
    options: &FileOptions,
    folder: &Path,
) -> Result<FetchedFile, Fault> {
    let number = match service.layer {
        Some(number) => number,
        None => choose_layer(&service, options.layer.as_deref()).await?,
    };
    let resource = format!("/{number}");
    let path = folder.join("layer.gpkg");

    let mut attempts = 0;
    loop {
        let layer: EsriLayer = service.request(&resource, &[]).await?;
        let query = LayerQuery::new(&service, &resource, &layer, options)?;
        attempts += 1;
        match read_layer(&query, &resource, &path).await {
            Ok(service_layer) => {
                return Ok(FetchedFile {
                    path,
                    service: Some(service_layer),
                    ..FetchedFile::default()
                });
            }
            Err(AttemptError::Failed(fault)) => return Err(fault),
            Err(AttemptError::Inconsistent { cause, advice }) if attempts == MAX_ATTEMPTS => {
                let cause = format!("{MAX_ATTEMPTS} attempts gave no complete layer: {cause}");
                let fault = service.input.fault(FaultKind::Unavailable, cause);
                return Err(fault.advising(&advice));
            }
            Err(AttemptError::Inconsistent { cause, .. }) => {
                tracing::info!("reading the layer again: {cause}");
            }
        }

        service.input.restart_count();
        // The attempt can have ended before it created the file.
        let _ = std::fs::remove_file(&path);
        tokio::time::sleep(pause(attempts + 1, &RetrySettings::default())).await;
    }
}

/// Returns the number of the one layer whose name or number is `choice`. The error lists the
/// layers.
async fn choose_layer(service: &EsriService<'_>, choice: Option<&str>) -> Result<u64, Fault> {
    let root: Value = service.request("", &[]).await?;
    let layers: Vec<(u64, &str)> = ["layers", "tables"]
        .into_iter()
        .filter_map(|list| root[list].as_array())
        .flatten()
        .filter_map(|layer| Some((layer["id"].as_u64()?, layer["name"].as_str()?)))
        .collect();

    if let Some(number) = choice.and_then(|choice| only_match(&layers, choice)) {
        return Ok(number);
    }

    let labels: Vec<_> = layers
        .iter()
        .map(|(number, name)| format!("{number} {name:?}"))
        .collect();
    let cause = message!(
        "it is a whole service, with the layers [{}]; hint: add /NUMBER to the address, or name one",
        labels.join(", ")
    );
    let fault = service.input.fault(FaultKind::Configuration, cause);
    Err(fault.about(Setting::InputLayer))
}

/// Returns the number of the layer whose name or number is `choice`, if exactly one matches.
fn only_match(layers: &[(u64, &str)], choice: &str) -> Option<u64> {
    let mut matches = layers
        .iter()
        .filter(|(number, name)| choice == *name || choice == number.to_string());
    let (number, _) = matches.next()?;
    matches.next().is_none().then_some(*number)
}

/// Makes one attempt to write a layer into the GeoPackage at `path`, and then checks that the layer
/// has not changed meanwhile. `resource` is its URL path below the service.
async fn read_layer(
    query: &LayerQuery<'_>,
    resource: &str,
    path: &Path,
) -> Result<ServiceLayer, AttemptError> {
    query.check_allowed().await?;
    let listing = IdListing::fetch(query).await?;

    let mut staged = StagedLayer::create(path, query).map_err(|error| query.write_error(&error))?;
    let mut download = RowDownload::new(query, &listing);
    download.run(&mut staged).await?;
    if query.geometry.is_some() && !download.has_geometries && listing.rows > 1 {
        let cause = message!(
            "the layer declares geometries, but no row has one, so the service hides them; hint: use another service of its owner, or use a file that its portal exports"
        );
        let fault = query.service.input.fault(FaultKind::Malformed, cause);
        return Err(fault.into());
    }

    if IdListing::fetch(query).await? != listing {
        let cause = "rows were added or deleted during the download";
        return Err(AttemptError::edited(cause));
    }
    let layer_now = query.service.request(resource, &[]).await?;
    if !query.layer.is_unedited(&layer_now) {
        let cause = "the layer was edited during the download";
        return Err(AttemptError::edited(cause));
    }

    let crs = download.crs.or_else(|| query.layer.crs());
    staged
        .finish(
            crs.as_ref(),
            listing.has_repeated_ids(),
            download.corrections,
        )
        .map_err(|error| query.write_error(&error).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_layer_is_chosen_by_name_or_number_unless_that_is_ambiguous() {
        let layers = [(0, "Roads"), (1, "Rivers"), (7, "1")];
        assert_eq!(only_match(&layers, "Rivers"), Some(1));
        assert_eq!(only_match(&layers, "7"), Some(7));
        assert_eq!(only_match(&layers, "1"), None);
        assert_eq!(only_match(&layers, "Lakes"), None);
    }
}
