//! The address of an ArcGIS service, and the requests to it. An error can come with the status 200.

use geoclaim_common::{
    Fault, FaultKind,
    fault::{RetrySettings, pause},
    store::WebInput,
};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;
use url::{Url, form_urlencoded};

/// Number of times that a question is asked if its answer is cut off, or is a passing error.
const ASKS: u32 = 3;

/// Maximum length of the address of a GET, in bytes. Longer questions are a POST.
const GET_BYTES: usize = 2_000;

/// A FeatureServer or a MapServer.
#[derive(Debug)]
pub(super) struct EsriService<'a> {
    pub(super) input: &'a WebInput,
    /// Its address, with the parameters that each request has, such as a token.
    root: Url,
    /// Number of the layer, if the address names one.
    pub(super) layer: Option<u64>,
    /// Condition for the rows, in SQL.
    pub(super) condition: Option<String>,
    /// Reference system that the address asks for.
    pub(super) out_system: Option<String>,
}

#[derive(Deserialize)]
struct EsriFailure {
    error: Option<Value>,
}

impl<'a> EsriService<'a> {
    /// Returns `None` if the address is that of no service, no layer and no query.
    pub(super) fn at(input: &'a WebInput) -> Result<Option<Self>, Fault> {
        let address = input.address();
        let parts = Vec::from_iter(address.path().trim_end_matches('/').split('/'));
        let is_server =
            |part: &&str| ["featureserver", "mapserver"].contains(&&*part.to_lowercase());
        let Some(at) = parts.iter().rposition(is_server) else {
            return Ok(None);
        };
        let (layer, is_query) = match parts[at + 1..] {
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
            root: address.clone(),
            layer,
            condition: None,
            out_system: None,
        };
        service.root.set_path(&parts[..=at].join("/"));
        service.root.set_query(None);
        for (name, value) in address.query_pairs() {
            service.take_parameter(&name, &value, is_query)?;
        }
        Ok(Some(service))
    }

    fn take_parameter(&mut self, name: &str, value: &str, is_query: bool) -> Result<(), Fault> {
        let lower = name.to_lowercase();
        match (&*lower, value) {
            (_, "") | ("f", _) | ("outfields", "*") | ("returngeometry", "true") => {}
            ("where", _) => self.condition = Some(value.to_owned()),
            ("outsr", _) => self.out_system = Some(value.to_owned()),
            _ if lower == "token" || !is_query => {
                self.root.query_pairs_mut().append_pair(name, value);
            }
            _ => {
                let cause = format!(
                    "geoclaim makes the queries for an ArcGIS layer itself, and takes no parameter {name:.40}; keep only where, outSR and token"
                );
                return Err(self.input.fault(FaultKind::Configuration, cause));
            }
        }
        Ok(())
    }

    /// Returns the answer of the resource with this path below the service.
    pub(super) async fn ask<T: DeserializeOwned>(
        &self,
        path: &str,
        parameters: &[(&str, &str)],
    ) -> Result<T, Fault> {
        let mut url = self.root.clone();
        url.set_path(&format!("{}{path}", self.root.path()));
        let form = form_urlencoded::Serializer::new(String::new())
            .append_pair("f", "json")
            .extend_pairs(parameters)
            .finish();
        let is_short = url.as_str().len() + form.len() < GET_BYTES;
        if is_short {
            let pairs = form_urlencoded::parse(form.as_bytes());
            url.query_pairs_mut().extend_pairs(pairs);
        }
        let form = Some(&*form).filter(|_| !is_short);
        let is_for_rows = parameters.iter().any(|(name, _)| *name == "objectIds");
        let mut failures = 0;
        loop {
            let answer = self.input.read(&url, form).await?;
            failures += 1;
            match answer.and_then(|text| self.parsed(&text, is_for_rows)) {
                Err(fault) if fault.kind == FaultKind::Unavailable && failures < ASKS => {
                    tokio::time::sleep(pause(failures, &RetrySettings::default())).await;
                }
                answer => return answer,
            }
        }
    }

    fn parsed<T: DeserializeOwned>(&self, text: &[u8], is_for_rows: bool) -> Result<T, Fault> {
        let text = text.strip_prefix(b"\xef\xbb\xbf").unwrap_or(text);
        if text.trim_ascii_start().starts_with(b"<") {
            let cause = "the server answers with a web page instead of JSON; if it is a login page, add ?token=TOKEN to the address, or write a password into ~/.netrc";
            return Err(self.input.fault(FaultKind::Configuration, cause));
        }
        let invalid = |error: serde_json::Error| {
            if error.is_eof() {
                let cause = "the answer has broken off; try again later";
                return self.input.fault(FaultKind::Unavailable, cause);
            }
            let cause = format!(
                "the answer is not that of an ArcGIS service ({:.200}); check the address",
                error.to_string()
            );
            self.input.fault(FaultKind::Malformed, cause)
        };
        let failure: EsriFailure = serde_json::from_slice(text).map_err(invalid)?;
        match failure.error {
            Some(error) => Err(self.refusal(&error, is_for_rows)),
            None => serde_json::from_slice(text).map_err(invalid),
        }
    }

    fn refusal(&self, error: &Value, is_for_rows: bool) -> Fault {
        let code = error["code"].as_i64();
        let details = error["details"].as_array().into_iter().flatten();
        let texts = [error, &error["message"]].into_iter().chain(details);
        let mut texts = Vec::from_iter(texts.filter_map(Value::as_str));
        texts.dedup();
        let words = texts.join(" ");
        let (kind, advice) = match code {
            Some(401 | 403 | 498 | 499) => (
                FaultKind::Configuration,
                "add a valid ?token=TOKEN to the address",
            ),
            Some(404) => (FaultKind::Missing, "check the address"),
            // ArcGIS Server has the code 500 for a service that does not exist.
            _ if words.contains("not found") => (FaultKind::Missing, "check the address"),
            Some(408 | 429 | 500..) | None => (FaultKind::Unavailable, "try again later"),
            // The address has just given the ids, and ArcGIS has the code 400 for a failure of its database too.
            Some(_) if is_for_rows => (FaultKind::Unavailable, "try again later"),
            Some(_) => (FaultKind::Configuration, "check the address"),
        };
        let code = code.map(|it| format!(" {it}")).unwrap_or_default();
        let cause = format!("the service reports the error{code} {words:?}; {advice}");
        self.input.fault(kind, cause)
    }
}
