//! The URL of an ArcGIS service, and the requests to it. An error can come with the status 200.

use std::cell::Cell;

use geoclaim_common::{
    Fault, FaultKind, limits,
    store::{Setback, WebFailure, WebInput},
};
use serde::{Deserialize, de::DeserializeOwned};
use url::{Url, form_urlencoded};

use super::{
    esri_json::repair_json,
    reported_error::{ErrorMembers, ReportedError},
};
use crate::read::RowExclusion;

/// Number of retries of a request if the URL is the more likely cause of its error.
const CONFIGURATION_RETRIES: u32 = 2;

/// Maximum length of the URL of a GET, in bytes. A longer request is a POST.
const GET_BYTES: usize = 2_000;

/// A FeatureServer or a MapServer.
pub(super) struct EsriService<'a> {
    pub(super) input: &'a WebInput,
    /// Its URL, with the parameters that each request has, such as a token.
    root: Url,
    /// Number of the layer, if the URL names one.
    pub(super) layer: Option<u64>,
    /// Condition for the rows, in SQL.
    pub(super) condition: Option<String>,
    /// The CRS that the parameter `outSR` of the URL asks for.
    pub(super) out_crs: Option<String>,
    verified: Cell<VerifiedUrl>,
}

/// How much of the URL the responses so far have shown to be right. From then on, an error in that
/// part lies with the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum VerifiedUrl {
    Nothing,
    /// A request without parameters has succeeded.
    Service,
    /// A query has succeeded.
    Query,
}

impl<'a> EsriService<'a> {
    /// Recognises a URL of the form `…/FeatureServer[/LAYER][/query]`, or the same with `MapServer`.
    /// Returns `None` for any other URL.
    pub(super) fn from_input(input: &'a WebInput) -> Result<Option<Self>, Fault> {
        let url = input.address();
        let segments: Vec<_> = url.path().trim_end_matches('/').split('/').collect();
        let Some(server_index) = segments.iter().rposition(|segment| {
            ["featureserver", "mapserver"].contains(&&*segment.to_lowercase())
        }) else {
            return Ok(None);
        };

        let (layer, is_query) = match segments[server_index + 1..] {
            [] => (None, false),
            [last] if last.eq_ignore_ascii_case("query") => (None, true),
            [layer] => (Some(layer), false),
            [layer, last] if last.eq_ignore_ascii_case("query") => (Some(layer), true),
            _ => return Ok(None),
        };
        let Ok(layer) = layer.map(str::parse).transpose() else {
            return Ok(None);
        };

        let mut service = Self {
            input,
            root: url.clone(),
            layer,
            condition: None,
            out_crs: None,
            verified: Cell::new(VerifiedUrl::Nothing),
        };
        service.root.set_path(&segments[..=server_index].join("/"));
        service.root.set_query(None);
        for (name, value) in url.query_pairs() {
            service.apply_parameter(&name, &value, is_query)?;
        }
        Ok(Some(service))
    }

    /// Applies a parameter of the user's URL. `is_query` says whether its path ends in `/query`.
    fn apply_parameter(&mut self, name: &str, value: &str, is_query: bool) -> Result<(), Fault> {
        match (&*name.to_lowercase(), value) {
            // These are empty, or say what geoclaim's own requests say anyway.
            (_, "") | ("f", _) | ("outfields", "*") | ("returngeometry", "true") => {}
            ("where", _) => self.condition = Some(value.to_owned()),
            ("outsr", _) => self.out_crs = Some(value.to_owned()),
            (other, _) => {
                if is_query && other != "token" {
                    let cause = message!(
                        "geoclaim makes the queries for an ArcGIS layer itself, and takes no parameter {name:.40}; hint: keep only where, outSR and token"
                    );
                    return Err(self.input.fault(FaultKind::Configuration, cause));
                }
                self.root.query_pairs_mut().append_pair(name, value);
            }
        }
        Ok(())
    }

    /// Returns how to leave out rows by the field with their object ids.
    pub(super) fn exclusion(&self, field: &str) -> RowExclusion {
        RowExclusion {
            field: field.to_owned(),
            has_query: self.input.address().query().is_some(),
            has_condition: self.condition.is_some(),
        }
    }

    /// Requests the resource with this path below the service, and retries after transient
    /// failures.
    pub(super) async fn request<T: DeserializeOwned>(
        &self,
        path: &str,
        parameters: &[(&str, &str)],
    ) -> Result<T, Fault> {
        let mut retries = self.input.retries();
        let mut configuration_failures = 0;
        loop {
            let response = self
                .request_once(path, parameters, limits::BODY_BYTES)
                .await;
            let failure = match response.and_then(|json| self.parse_json(&json)) {
                Ok(resource) => return Ok(resource),
                Err(failure) => failure,
            };

            if failure.fault.kind == FaultKind::Configuration {
                configuration_failures += 1;
            }
            if configuration_failures > CONFIGURATION_RETRIES {
                return Err(failure.fault);
            }
            retries.wait(failure).await?;
        }
    }

    /// Sends one request, without retries: a GET, or a POST if the URL would be too long. Returns
    /// valid JSON that reports no error.
    pub(super) async fn request_once(
        &self,
        path: &str,
        parameters: &[(&str, &str)],
        max_bytes: u64,
    ) -> Result<Vec<u8>, WebFailure> {
        let mut url = self.root.clone();
        url.set_path(&format!("{}{path}", self.root.path()));
        let form = form_urlencoded::Serializer::new(String::new())
            .append_pair("f", "json")
            .extend_pairs(parameters)
            .finish();

        let post_body = if url.as_str().len() + form.len() < GET_BYTES {
            let pairs = form_urlencoded::parse(form.as_bytes());
            url.query_pairs_mut().extend_pairs(pairs);
            None
        } else {
            Some(&*form)
        };
        let json = self.check_response(self.input.read_once(&url, post_body, max_bytes).await?)?;

        let verified = if parameters.is_empty() {
            VerifiedUrl::Service
        } else {
            VerifiedUrl::Query
        };
        self.verified.set(self.verified.get().max(verified));
        Ok(json)
    }

    /// Returns a response as valid JSON, or the error that it reports.
    fn check_response(&self, mut json: Vec<u8>) -> Result<Vec<u8>, WebFailure> {
        const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
        if json.starts_with(BYTE_ORDER_MARK) {
            json.drain(..BYTE_ORDER_MARK.len());
        }
        if json.trim_ascii_start().starts_with(b"<") {
            return Err(self.html_failure());
        }

        let mut members = serde_json::from_slice::<ErrorMembers>(&json);
        if members.as_ref().is_err_and(serde_json::Error::is_syntax) {
            json = repair_json(&json);
            members = serde_json::from_slice(&json);
        }

        match members.map_err(|error| self.json_failure(&error))?.error() {
            Some(error) => Err(self.reported_failure(&error)),
            None => Ok(json),
        }
    }

    pub(super) fn parse_json<'j, T: Deserialize<'j>>(
        &self,
        json: &'j [u8],
    ) -> Result<T, WebFailure> {
        serde_json::from_slice(json).map_err(|error| self.json_failure(&error))
    }

    /// Returns a failure that a later run may not have.
    pub(super) fn transient(&self, setback: Setback, cause: &str) -> WebFailure {
        let cause = message!("{cause}; hint: try again later");
        let fault = self.input.fault(FaultKind::Unavailable, cause);
        WebFailure { fault, setback }
    }

    /// Classifies a response in HTML. It is transient once a query has succeeded; before that, it may
    /// be a login page.
    fn html_failure(&self) -> WebFailure {
        let cause = "the server answers with a web page instead of JSON";
        if self.verified.get() == VerifiedUrl::Query {
            return self.transient(Setback::Failed, cause);
        }
        let cause = message!(
            "{cause}; hint: if it is a login page, add ?token=TOKEN to the address, or write a password into ~/.netrc"
        );
        self.input.fault(FaultKind::Configuration, cause).into()
    }

    /// Classifies a response that cannot be parsed. It is transient if it ends early, or once a query
    /// has succeeded.
    fn json_failure(&self, error: &serde_json::Error) -> WebFailure {
        if error.is_eof() {
            return self.transient(Setback::Failed, "the answer has broken off");
        }

        let message = error.to_string();
        if self.verified.get() == VerifiedUrl::Query {
            let cause = format!("the service sends an invalid answer ({message:.200})");
            return self.transient(Setback::Failed, &cause);
        }
        let cause = message!(
            "the answer is not that of an ArcGIS service ({message:.200}); hint: check the URL, or use a file that its portal exports"
        );
        self.input.fault(FaultKind::Malformed, cause).into()
    }

    /// Decides whether and how a request is retried after an error that the service reports.
    fn reported_failure(&self, error: &ReportedError) -> WebFailure {
        let cause = format!("the service reports {}", error.shown());
        let fault_with_hint =
            |kind, advice| self.input.fault(kind, message!("{cause}; hint: {advice}"));
        let verified = self.verified.get();

        if let Some(quota) = error.quota() {
            return self.transient(quota, &cause);
        }
        // 498 and 499 are the codes of ArcGIS for an invalid and for a missing token.
        if matches!(error.code, Some(401 | 403 | 498 | 499)) {
            let advice = "add a valid ?token=TOKEN to the address";
            return fault_with_hint(FaultKind::Configuration, advice).into();
        }

        // ArcGIS Server has the code 500 for a service that does not exist, and for one that
        // restarts.
        let is_not_found = error.code == Some(404) || error.message.contains("not found");
        if is_not_found && verified < VerifiedUrl::Query {
            return fault_with_hint(FaultKind::Missing, "check the URL").into();
        }
        if is_not_found || matches!(error.code, Some(502 | 503)) || error.is_from_adaptor {
            return self.transient(Setback::Outage, &cause);
        }

        // ArcGIS has the code 400 for a wrong request, and also for a failure of its database.
        let is_server_error = matches!(error.code, Some(408 | 500..) | None);
        let is_url_verified = verified == VerifiedUrl::Query
            || (verified == VerifiedUrl::Service && self.condition.is_none());
        let fault = if !is_server_error && !is_url_verified {
            let advice = match self.condition {
                Some(_) => "check the URL, and the condition in its parameter where",
                None => "check the URL",
            };
            fault_with_hint(FaultKind::Configuration, advice)
        } else if self.condition.is_some() || self.out_crs.is_some() {
            let advice = "try again later, or check where and outSR in the address";
            fault_with_hint(FaultKind::Unavailable, advice)
        } else {
            return self.transient(Setback::Failed, &cause);
        };
        WebFailure {
            fault,
            setback: Setback::Failed,
        }
    }
}
