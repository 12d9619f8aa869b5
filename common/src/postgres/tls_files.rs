//! The files of TLS that the parameters name, or that libpq finds in `~/.postgresql`.

use std::{error::Error, fs};

use openssl::{
    error::ErrorStack,
    pkey::{PKey, Private},
    ssl::SslFiletype,
    x509::{
        X509,
        store::{X509Lookup, X509Store, X509StoreBuilder},
        verify::X509VerifyFlags,
    },
};

use super::parameters::ConnectionParameters;
use crate::{Fault, Message, ToMessage, platform};

/// Value of `sslrootcert` for the root certificates of the operating system.
pub(super) const SYSTEM: &str = "system";

/// The certificate of the client, with its key.
pub(super) struct ClientIdentity {
    pub(super) certificate: X509,
    pub(super) authorities: Vec<X509>,
    pub(super) key: PKey<Private>,
}

/// Returns the file that a parameter names, or else the default file if it exists.
fn file_of(parameters: &ConnectionParameters, name: &str, default_name: &str) -> Option<String> {
    parameters.text(name).or_else(|| {
        let path = platform::postgres_folder()?.join(default_name);
        path.is_file().then(|| path.display().to_string())
    })
}

pub(super) fn root_file(parameters: &ConnectionParameters) -> Option<String> {
    file_of(parameters, "sslrootcert", "root.crt")
}

fn unreadable(file: &str, cause: impl ToMessage) -> Message {
    message!("cannot read {file}: {cause}; hint: use a PEM file")
}

/// Returns the certificates in a PEM file: at least one.
fn certificates(file: &str) -> Result<Vec<X509>, Message> {
    let bytes = fs::read(file).map_err(|error| unreadable(file, error))?;
    match X509::stack_from_pem(&bytes) {
        Ok(certificates) if !certificates.is_empty() => Ok(certificates),
        _ => Err(unreadable(file, "it has no valid certificate")),
    }
}

/// Returns the authorities in a file, or else those of the operating system, with the lists of
/// revoked certificates.
pub(super) fn authorities(
    parameters: &ConnectionParameters,
    root_file: Option<&str>,
) -> Result<X509Store, Fault> {
    let roots = match root_file {
        // An OpenSSL that is built into the program does not know where the system keeps them.
        None | Some(SYSTEM) => rustls_native_certs::load_native_certs()
            .certs
            .iter()
            .filter_map(|der| X509::from_der(der).ok())
            .collect(),
        Some(file) => {
            certificates(file).map_err(|problem| parameters.cannot_use("sslrootcert", problem))?
        }
    };
    let failed = |error: ErrorStack| parameters.cannot_use("sslrootcert", error.to_string());
    let mut store = X509StoreBuilder::new().map_err(failed)?;
    for root in roots {
        store.add_cert(root).map_err(failed)?;
    }

    let list_folder = parameters.text("sslcrldir");
    let list_file = match list_folder {
        Some(_) => parameters.text("sslcrl"),
        None => file_of(parameters, "sslcrl", "root.crl"),
    };
    if let Some(folder) = &list_folder {
        add_list_folder(&mut store, folder).map_err(|error| {
            let problem = message!("cannot read {folder}: {error}; hint: check it");
            parameters.cannot_use("sslcrldir", problem)
        })?;
    }
    if let Some(file) = &list_file {
        add_list_file(&mut store, file).map_err(|error| {
            parameters.cannot_use("sslcrl", unreadable(file, error.to_string()))
        })?;
    }
    if list_folder.is_some() || list_file.is_some() {
        let whole_chain = X509VerifyFlags::CRL_CHECK | X509VerifyFlags::CRL_CHECK_ALL;
        store.set_flags(whole_chain).map_err(failed)?;
    }
    Ok(store.build())
}

fn add_list_folder(store: &mut X509StoreBuilder, folder: &str) -> Result<(), Box<dyn Error>> {
    // OpenSSL ignores a missing folder, and its binding panics at a name with a null character.
    fs::read_dir(folder)?;
    let lookup = store.add_lookup(X509Lookup::hash_dir())?;
    Ok(lookup.add_dir(folder, SslFiletype::PEM)?)
}

fn add_list_file(store: &mut X509StoreBuilder, file: &str) -> Result<(), Box<dyn Error>> {
    fs::File::open(file)?;
    let lookup = store.add_lookup(X509Lookup::file())?;
    lookup
        .load_crl_file(file, SslFiletype::PEM)
        .map_err(|_| "it has no valid revocation list")?;
    Ok(())
}

/// Returns the certificate of the client with its key, if there is one.
pub(super) fn identity(parameters: &ConnectionParameters) -> Result<Option<ClientIdentity>, Fault> {
    let Some(file) = file_of(parameters, "sslcert", "postgresql.crt") else {
        return Ok(None);
    };
    let mut authorities =
        certificates(&file).map_err(|problem| parameters.cannot_use("sslcert", problem))?;
    let certificate = authorities.remove(0);

    let key_file = file_of(parameters, "sslkey", "postgresql.key").ok_or_else(|| {
        Fault::configuration(message!(
            "cannot use sslcert without its key; hint: set sslkey to the file of the private key"
        ))
    })?;
    let password = parameters.bytes("sslpassword").unwrap_or_default();
    let key = private_key(&key_file, password)
        .map_err(|problem| parameters.cannot_use("sslkey", problem))?;

    let certified_key = certificate.public_key();
    if !certified_key.is_ok_and(|certified| certified.public_eq(&key)) {
        let problem =
            message!("it is not the key of sslcert; hint: name the files of one certificate");
        return Err(parameters.cannot_use("sslkey", problem));
    }
    Ok(Some(ClientIdentity {
        certificate,
        authorities,
        key,
    }))
}

/// Reads a key in PEM or, as the driver for Java needs it, in DER.
fn private_key(file: &str, password: &[u8]) -> Result<PKey<Private>, Message> {
    let bytes = fs::read(file).map_err(|error| unreadable(file, error))?;
    // Without this function, OpenSSL would ask for the password at the terminal.
    let give_password = |buffer: &mut [u8]| {
        let length = password.len().min(buffer.len());
        buffer[..length].copy_from_slice(&password[..length]);
        Ok(length)
    };
    PKey::private_key_from_pem_callback(&bytes, give_password)
        .or_else(|_| PKey::private_key_from_der(&bytes))
        .map_err(|_| {
            message!(
                "{file} has no readable key; hint: use a PEM file, and set sslpassword if it is encrypted"
            )
        })
}
