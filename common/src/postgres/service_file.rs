//! Service files of libpq, which have the parameters of a connection under a name.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use super::parameters::{ConnectionParameters, known_name, variable};
use crate::{Fault, Message, platform};

/// Adds the parameters of the service that the URL or `PGSERVICE` names.
pub(super) fn add_service(parameters: &mut ConnectionParameters) -> Result<(), Fault> {
    if let Some(service) = variable("PGSERVICE") {
        parameters.set_default("service", service.as_encoded_bytes(), "PGSERVICE");
    }
    let Some(service) = parameters.text("service") else {
        return Ok(());
    };

    let named_file = variable("PGSERVICEFILE").map(PathBuf::from);
    let files = service_files(named_file.as_deref());
    for file in &files {
        let bytes = match fs::read(file) {
            Ok(bytes) => bytes,
            // A default file may be missing, but not one that the user has named.
            Err(error) if is_absent(&error) && named_file.as_ref() != Some(file) => continue,
            Err(error) => {
                let file = file.display();
                let problem = message!("cannot read {file}: {error}; hint: check PGSERVICEFILE");
                return Err(parameters.cannot_use_value("service", problem));
            }
        };
        let has_service = add_section(&String::from_utf8_lossy(&bytes), &service, file, parameters)
            .map_err(|problem| parameters.cannot_use_value("service", problem))?;
        if has_service {
            return Ok(());
        }
    }

    let files = files
        .iter()
        .map(|file| file.display().to_string())
        .collect::<Vec<_>>()
        .join(", ");
    let problem = message!(
        "it is in none of {files}; hint: correct the name, or set PGSERVICEFILE to its file"
    );
    Err(parameters.cannot_use_value("service", problem))
}

/// Returns the files in which libpq looks for a service: that of the user, then those of the system.
fn service_files(named_file: Option<&Path>) -> Vec<PathBuf> {
    let user_file = named_file
        .map(Path::to_owned)
        .or_else(platform::postgres_services);
    let system_folders = match variable("PGSYSCONFDIR") {
        Some(folder) => vec![PathBuf::from(folder)],
        None => platform::postgres_system_folders(),
    };
    let system_files = system_folders
        .iter()
        .map(|folder| folder.join("pg_service.conf"));
    user_file.into_iter().chain(system_files).collect()
}

/// A service account often cannot enter the home folder that it has inherited.
fn is_absent(error: &io::Error) -> bool {
    use io::ErrorKind::{NotADirectory, NotFound, PermissionDenied};
    matches!(error.kind(), NotFound | NotADirectory | PermissionDenied)
}

/// Adds the parameters of a service. Returns whether the text has it.
fn add_section(
    text: &str,
    service: &str,
    file: &Path,
    parameters: &mut ConnectionParameters,
) -> Result<bool, Message> {
    let heading = format!("[{service}]");
    let mut lines = text.lines().map(str::trim).zip(1..);
    if !lines.any(|(line, _)| line.starts_with(&heading)) {
        return Ok(false);
    }

    let origin = file.display().to_string();
    for (line, number) in lines.take_while(|(line, _)| !line.starts_with('[')) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (name, value) = line.split_once('=').unwrap_or_default();
        let problem = match known_name(name) {
            Some("service") => message!("names another service; hint: copy the parameters of that"),
            Some(name) => {
                parameters.set_default(name, value.as_bytes(), &origin);
                continue;
            }
            None if line.starts_with("ldap") => {
                message!(
                    "asks LDAP, which is not supported; hint: write the parameters into the file"
                )
            }
            None => {
                message!(
                    "is no parameter of libpq; hint: write NAME=VALUE, without spaces around the sign"
                )
            }
        };
        return Err(message!("line {number} of {origin} {problem}"));
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_fills_what_the_url_lacks() {
        let text =
            "[gis2]\nhost=other\n[gis]\r\n # note\n host=a \nhost=b\nport=1\n[next]\nuser=u\nbad\n";
        let mut parameters = ConnectionParameters::default();
        parameters.set("port", "2");

        let mut add = |service| add_section(text, service, Path::new("f"), &mut parameters);
        assert_eq!(add("gi"), Ok(false));
        assert_eq!(add("gis"), Ok(true));
        let values = ["host", "port", "user"].map(|name| parameters.text(name));
        assert_eq!(values, [Some("a".into()), Some("2".into()), None]);

        let problem = add_section(text, "next", Path::new("f"), &mut parameters).unwrap_err();
        assert!(problem.to_string().starts_with("line 10 of f"), "{problem}");
    }
}
