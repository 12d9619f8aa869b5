//! Checks of a store when a program starts.

use std::cmp::Reverse;

use futures_util::{StreamExt as _, TryStreamExt as _};
use object_store::{
    Error, ObjectMeta, ObjectStore as _, ObjectStoreExt as _, PutMode, UpdateVersion, path::Path,
};

use super::{
    Store,
    cause::{ClientText, StoreCause, StoreFailure},
    fault_of,
    layout::{BODIES, SELF_TESTS},
    outlast_busy,
};
use crate::{Digest, Fault, FaultKind, Message, key};

/// Checks that the store answers. It requests a key that does not exist, so a wrong bucket,
/// endpoint or credential is found at the start.
///
/// # Errors
/// [`FaultKind::Configuration`] or [`FaultKind::Unavailable`] if the store cannot be read.
pub async fn check(store: &Store) -> Result<(), Fault> {
    match outlast_busy(|| request_missing_key(store)).await {
        // S3 also returns AccessDenied for a missing key if the account may read objects but not
        // list them.
        Err(failure) if failure.cause == StoreCause::Denied => Ok(()),
        result => Ok(result?),
    }
}

/// Checks the store like [`check`], but also fails if the store denies access to a missing key.
///
/// # Errors
/// Returns the errors of [`check`].
pub async fn check_access(store: &Store) -> Result<(), Fault> {
    Ok(request_missing_key(store).await?)
}

async fn request_missing_key(store: &Store) -> Result<(), StoreFailure> {
    // GET instead of HEAD: only the text of the response distinguishes a missing bucket from a
    // missing key, and a HEAD response has no text.
    let key = key::of(&Digest::of(b"geoclaim start-up check"));
    match store.get(&key).await.map_err(StoreFailure::from) {
        Err(mut failure) if failure.fault.kind != FaultKind::Missing => {
            failure.fault.message = message!("cannot read from the store: {}", failure.fault);
            Err(failure)
        }
        _ => Ok(()),
    }
}

/// Returns whether the store refuses only the body `key`, and no permission is missing that other
/// bodies need. `refusal` is the fault of the request for it.
///
/// A request for a missing key does not show that: it decrypts nothing, and needs only the
/// permission to list. Other bodies must be readable, too.
pub async fn refuses_only(store: &Store, key: &Path, refusal: &Fault) -> bool {
    /// Number of bodies that are listed, and of the newest among them that are tried. A changed policy
    /// or key affects only new bodies.
    const LISTED: usize = 100_000;
    const TRIED: usize = 4;

    // A fault does not keep the cause of a refusal, so the body is requested once more.
    let cause = match first_byte(store, key).await {
        Err(failure) if failure.fault.kind == refusal.kind => failure.cause,
        _ => return false,
    };
    // An unusable encryption key or a lack of access affects other bodies, too.
    if cause == StoreCause::NoKey || check_access(store).await.is_err() {
        return false;
    }
    if cause == StoreCause::Archived {
        return true;
    }

    let listed = store.list(Some(&BODIES.into())).take(LISTED);
    let Ok(mut others) = listed.try_collect::<Vec<ObjectMeta>>().await else {
        return false;
    };
    others.retain(|other| other.location != *key && other.size > 0);
    others.sort_by_key(|other| Reverse(other.last_modified));

    for other in others.iter().take(TRIED) {
        if let Err(failure) = first_byte(store, &other.location).await
            && failure.fault.kind != FaultKind::Missing
            && failure.cause != StoreCause::Archived
        {
            return false;
        }
    }
    // Without other bodies, a denial can mean that the account may read none.
    !others.is_empty() || !matches!(cause, StoreCause::Denied | StoreCause::DeniedFile)
}

async fn first_byte(store: &Store, key: &Path) -> Result<(), StoreFailure> {
    store.get_range(key, 0..1).await?;
    Ok(())
}

/// Checks that the store can be written and read, and that it supports conditional creates
/// (`If-None-Match`). Without them, concurrent writers would overwrite each other.
///
/// The check creates a small object twice, reads it, and deletes it. The second create must fail.
///
/// # Errors
/// [`FaultKind::Configuration`] if the second create succeeds. Returns the errors of the store if
/// it cannot be written.
pub async fn check_creates(store: &Store) -> Result<(), Fault> {
    let key = fresh_key();
    let create = async || {
        store
            .put_opts(&key, "geoclaim".into(), PutMode::Create.into())
            .await
    };
    create().await.map_err(|error| write_fault(&error))?;

    let (second_create, read) = futures_util::future::join(create(), store.get(&key)).await;
    // If the delete fails, a small object stays, which is harmless.
    let _ = store.delete(&key).await;

    if let Err(error) = read {
        return Err(refused("read from", "GetObject", &error));
    }
    match second_create {
        Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => Ok(()),
        Err(error) => Err(write_fault(&error)),
        Ok(_) => Err(Fault::configuration(message!(
            "cannot use the store: it accepts a conditional create (If-None-Match: *) but ignores it, \
             so concurrent writers would overwrite each other; hint: use another store or a newer version"
        ))),
    }
}

/// Checks that the store supports conditional updates (`If-Match`).
///
/// The check updates a small object twice for the same version and deletes it. The second update
/// must fail, because the first one changed the version.
///
/// # Errors
/// [`FaultKind::Configuration`] if the second update succeeds or the store has no conditional
/// updates. Returns the errors of the store if it cannot be written.
pub async fn check_updates(store: &Store) -> Result<(), Fault> {
    let key = fresh_key();
    let put = async |text: &'static str, mode: PutMode| {
        store.put_opts(&key, text.into(), mode.into()).await
    };
    put("geoclaim", PutMode::Create)
        .await
        .map_err(|error| write_fault(&error))?;
    let metadata = store
        .head(&key)
        .await
        .map_err(|error| write_fault(&error))?;
    let version = UpdateVersion {
        e_tag: metadata.e_tag,
        version: metadata.version,
    };

    let first = put("geoclaim, exchanged", PutMode::Update(version.clone())).await;
    let second = put("geoclaim, exchanged again", PutMode::Update(version)).await;
    let _ = store.delete(&key).await;

    match (first, second) {
        (Ok(_), Err(Error::Precondition { .. } | Error::AlreadyExists { .. })) => Ok(()),
        (Ok(_), Ok(_)) => Err(Fault::configuration(message!(
            "cannot use the store: it accepts a conditional update (If-Match) but ignores it, \
             so concurrent writers would overwrite each other; hint: use another store or a newer version"
        ))),
        (Err(Error::NotImplemented { .. } | Error::NotSupported { .. }), _) => {
            Err(Fault::configuration(message!(
                "cannot overwrite objects safely: the store has no conditional updates; hint: write to new keys instead"
            )))
        }
        (Err(error), _) | (_, Err(error)) => Err(write_fault(&error)),
    }
}

fn fresh_key() -> Path {
    Path::from(format!("{SELF_TESTS}/{}", uuid::Uuid::now_v7()))
}

fn write_fault(error: &Error) -> Fault {
    refused("write to", "PutObject", error)
}

/// Converts the error of a request that needs a permission.
fn refused(action: &str, permission: &str, error: &Error) -> Fault {
    let fault = fault_of(error);
    let advice = match error {
        Error::PermissionDenied { .. }
            if StoreCause::of(error) == StoreCause::Denied
                && !ClientText::of(error).is_write_denied_by_policy() =>
        {
            message!("; hint: grant {permission} for all objects of the store")
        }
        _ => Message::default(),
    };
    let detail = message!("cannot {action} the store: {}{advice}", fault.message);
    Fault::new(fault.kind, detail).caused_by(&fault)
}
