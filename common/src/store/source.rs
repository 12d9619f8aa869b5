//! Opens a store for a reader of releases, which can also use a web server.

use std::sync::Arc;

use super::{
    Retries, Store,
    location::StoreLocation,
    public::PublicFirst,
    traffic::{Traffic, WatchedStore},
};
use crate::Fault;

fn is_web(url: &str) -> bool {
    let scheme = url.split_once("://").unwrap_or_default().0;
    scheme.eq_ignore_ascii_case("http") || scheme.eq_ignore_ascii_case("https")
}

/// Opens an existing store, or a folder of a web server, only to read it. `memory` stands for `memory://`.
///
/// # Errors
/// Returns the errors of [`open_existing`](super::open_existing).
pub fn open_source(url: &str, memory: Option<Store>) -> Result<(Store, Arc<Traffic>), Fault> {
    let traffic = Arc::<Traffic>::default();
    let mut location = None;
    let store = match memory {
        Some(store) => store,
        #[cfg(feature = "cloud")]
        None if is_web(url) => super::web::open(url, Arc::clone(&traffic))?,
        #[cfg(not(feature = "cloud"))]
        None if is_web(url) => {
            let detail = message!(
                "cannot read from a web server: its client is not compiled in; hint: build with the Cargo feature http"
            );
            return Err(Fault::configuration(detail).about(crate::Setting::CargoFeatures));
        }
        None => location
            .insert(StoreLocation::of(url)?)
            .open(false, Retries::UpToThree)?,
    };

    let watched = WatchedStore {
        store: PublicFirst::new(store, location.as_ref()),
        traffic: Arc::clone(&traffic),
        counts: !is_web(url),
    };
    Ok((Arc::new(watched), traffic))
}

/// Returns the URL of a store without the query that a web server can need, which is a secret.
pub fn without_token(url: &str) -> &str {
    match url.split_once('?') {
        Some((without_query, _)) if is_web(url) => without_query,
        _ => url,
    }
}

/// Returns whether [`without_token`] leaves something out.
pub fn has_token(url: &str) -> bool {
    without_token(url) != url
}

/// Returns the URL of a store in a form that means the same in any working directory, and has no token.
pub fn lasting_url(url: &str) -> String {
    match StoreLocation::of(url) {
        Ok(StoreLocation::Local(path)) => {
            let absolute = std::path::absolute(&path).unwrap_or(path);
            absolute.to_string_lossy().into_owned()
        }
        _ => without_token(url).to_owned(),
    }
}
