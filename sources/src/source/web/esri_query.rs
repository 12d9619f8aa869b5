//! The queries for one ArcGIS layer.

use geoclaim_common::{
    Fault, FaultKind, Message, Setting, limits,
    store::{Setback, WebFailure},
};
use geoclaim_geometry::wkb::GeometryKind;
use serde::de::DeserializeOwned;

use super::{esri_geometry::type_name, esri_layer::EsriLayer, esri_service::EsriService};
use crate::source::FileOptions;

/// Maximum size of a page with several rows, in bytes.
const PAGE_BYTES: u64 = 32 << 20;

/// Why an attempt to read a layer has given no file.
pub(super) enum AttemptError {
    /// The responses contradict each other, as they do while the layer is edited. The advice is for
    /// the case that this persists.
    Inconsistent {
        cause: String,
        advice: Message,
    },
    Failed(Fault),
}

impl AttemptError {
    pub(super) fn edited(cause: &str) -> Self {
        Self::Inconsistent {
            cause: cause.to_owned(),
            advice: "try again at a time with fewer edits, or use a file that its portal exports"
                .into(),
        }
    }
}

impl From<Fault> for AttemptError {
    fn from(fault: Fault) -> Self {
        Self::Failed(fault)
    }
}

/// The geometries of a layer.
#[derive(Clone, Copy, Debug)]
pub(super) struct LayerGeometry {
    /// Name of their type in a GeoPackage.
    pub(super) type_name: &'static str,
    pub(super) kind: GeometryKind,
}

impl LayerGeometry {
    /// Returns `None` if geoclaim does not read the geometry type with this Esri name.
    fn of(layer: &EsriLayer, esri_name: &str) -> Option<Self> {
        let type_name = type_name(esri_name)?;
        let mut kind = GeometryKind::named(type_name)?;
        kind.has_heights = layer.has_z == Some(true);
        kind.has_measures = layer.has_m == Some(true);
        Some(Self { type_name, kind })
    }
}

/// A layer that geoclaim can read.
pub(super) struct LayerQuery<'a> {
    pub(super) service: &'a EsriService<'a>,
    /// Path of its queries below the service.
    path: String,
    pub(super) layer: &'a EsriLayer,
    /// Field with the object id.
    pub(super) key: &'a str,
    pub(super) geometry: Option<LayerGeometry>,
}

impl<'a> LayerQuery<'a> {
    /// Refuses a layer without object ids or with an unsupported geometry type. Only a push takes a
    /// layer without geometries. `resource` is the URL path of the layer below the service.
    pub(super) fn new(
        service: &'a EsriService<'a>,
        resource: &str,
        layer: &'a EsriLayer,
        options: &FileOptions,
    ) -> Result<Self, Fault> {
        let refusal = |cause: Message| service.input.fault(FaultKind::Configuration, cause);
        let key = layer.object_id().ok_or_else(|| {
            refusal(message!("it has no field with object ids, as a group or a raster has none; hint: name a feature layer or a table"))
        })?;

        let geometry = match layer.geometry_type.as_deref() {
            None | Some("" | "esriGeometryNull") if options.is_for_push => None,
            None | Some("" | "esriGeometryNull") => {
                return Err(refusal(
                    message!("it has no geometries; hint: name a layer that has them"),
                ));
            }
            Some(name) => Some(LayerGeometry::of(layer, name).ok_or_else(|| {
                refusal(message!(
                    "geoclaim reads no geometries of the type {name:.40} from a service; hint: use a file that its portal exports"
                ))
            })?),
        };

        Ok(Self {
            service,
            path: format!("{resource}/query"),
            layer,
            key,
            geometry,
        })
    }

    /// Adds the parameters that each query needs.
    fn with_common_parameters<'p>(
        &self,
        parameters: &[(&'p str, &'p str)],
    ) -> Vec<(&'p str, &'p str)> {
        let mut parameters = parameters.to_vec();
        if self.layer.dates_in_unknown_timezone == Some(true) {
            parameters.push(("timeReferenceUnknownClient", "true"));
        }
        parameters
    }

    /// Sends a query, with retries.
    pub(super) async fn request<T: DeserializeOwned>(
        &self,
        parameters: &[(&str, &str)],
    ) -> Result<T, Fault> {
        let parameters = self.with_common_parameters(parameters);
        self.service.request(&self.path, &parameters).await
    }

    /// Refuses a layer that says that it allows no queries, unless one succeeds. The error of such
    /// a layer would look transient.
    pub(super) async fn check_allowed(&self) -> Result<(), Fault> {
        if !self.layer.forbids_queries() {
            return Ok(());
        }

        let parameters =
            self.with_common_parameters(&[("where", "1=1"), ("returnCountOnly", "true")]);
        let response = self
            .service
            .request_once(&self.path, &parameters, PAGE_BYTES)
            .await;
        match response {
            Err(failure) if failure.setback == Setback::Failed => {
                let cause = message!(
                    "its owner allows no queries; hint: use a file that its portal exports"
                );
                Err(self.service.input.fault(FaultKind::Configuration, cause))
            }
            _ => Ok(()),
        }
    }

    /// Returns the condition for the rows whose ids are in a range.
    pub(super) fn condition(&self, first: i64, last: i64) -> String {
        let mut terms = Vec::new();
        if let Some(user_condition) = &self.service.condition {
            terms.push(format!("({user_condition})"));
        }
        if first > i64::MIN {
            terms.push(format!("{} >= {first}", self.key));
        }
        if last < i64::MAX {
            terms.push(format!("{} <= {last}", self.key));
        }

        if terms.is_empty() {
            return "1=1".to_owned();
        }
        terms.join(" AND ")
    }

    /// Requests some rows once, and returns their JSON.
    pub(super) async fn page(&self, ids: &[i64]) -> Result<Vec<u8>, WebFailure> {
        let id_list = ids.iter().map(i64::to_string).collect::<Vec<_>>().join(",");
        let mut parameters = vec![("objectIds", &*id_list), ("outFields", "*")];
        if let Some(LayerGeometry { kind, .. }) = self.geometry {
            parameters.push(("returnGeometry", "true"));
            if kind.has_heights {
                parameters.push(("returnZ", "true"));
            }
            if kind.has_measures {
                parameters.push(("returnM", "true"));
            }
            if let Some(crs) = &self.service.out_crs {
                parameters.push(("outSR", crs));
            }
        }

        // A page that is too large is requested again in parts, but a single row cannot be.
        let max_bytes = match ids {
            [_] => limits::BODY_BYTES,
            _ => PAGE_BYTES,
        };
        let parameters = self.with_common_parameters(&parameters);
        self.service
            .request_once(&self.path, &parameters, max_bytes)
            .await
    }

    /// Returns the advice for a row that cannot be read.
    pub(super) fn advice_for(&self, id: i64) -> String {
        self.service.exclusion(self.key).advice(id)
    }

    /// Returns the error of a row that stays unreadable until its owner changes it.
    pub(super) fn row_error(&self, id: i64, cause: &str) -> Fault {
        let cause = format!("object id {id}: {cause}");
        let fault = self.service.input.fault(FaultKind::Malformed, cause);
        fault.advising(self.advice_for(id))
    }

    /// Returns the error for a failed write to the temporary GeoPackage.
    pub(super) fn write_error(&self, error: &rusqlite::Error) -> Fault {
        let cause = message!(
            "its temporary GeoPackage cannot be written: {error}; hint: make room for it, or choose another directory"
        );
        let fault = self.service.input.fault(FaultKind::Configuration, cause);
        Fault::configuration(fault.message)
            .caused_by(error)
            .about(Setting::SpoolDirectory)
    }
}
