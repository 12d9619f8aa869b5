//! Names of datasets, and the URL of one, `STORE/releases/NAME/`, which has its store and its name.

use std::str::FromStr;

use geoclaim_common::{
    Fault, Setting,
    store::{layout::RELEASES, without_token},
};
use percent_encoding::percent_decode_str;

/// Checks that a name can be that of a folder and of a topic.
pub(crate) fn check_name(name: &str) -> Result<(), Fault> {
    let has_plain_letters = name
        .chars()
        .all(|letter| letter.is_ascii_alphanumeric() || "._-".contains(letter));
    if (1..=200).contains(&name.len()) && !name.starts_with('.') && has_plain_letters {
        return Ok(());
    }
    let detail = message!(
        "cannot use {name:?} as the name of a dataset; hint: use up to 200 letters, digits, \".\", \"_\" and \"-\""
    );
    Err(Fault::configuration(detail).about(Setting::Topic))
}

/// Returns the topic in the name `TOPIC.ID`, which the folder with the state of a local topic has.
pub fn local_topic_of(folder: &str) -> Option<&str> {
    let (topic, id) = folder.rsplit_once('.')?;
    (id.len() == 16 && id.bytes().all(|byte| byte.is_ascii_hexdigit())).then_some(topic)
}

fn is_web(text: &str) -> bool {
    text.split_once("://").is_some_and(|(scheme, _)| {
        scheme.eq_ignore_ascii_case("http") || scheme.eq_ignore_ascii_case("https")
    })
}

/// The two parts of the URL of a dataset.
#[derive(Clone, PartialEq, Eq)]
pub struct DatasetAddress {
    /// URL or directory of the store, with the query of an HTTP URL.
    pub store: String,
    /// Name of the dataset.
    pub name: String,
}

impl DatasetAddress {
    /// Returns whether two URLs or paths name one store, as far as their texts tell.
    pub fn is_same_store(one: &str, other: &str) -> bool {
        let [one, other] = [one, other].map(|text| match std::path::absolute(text) {
            Ok(path) if !text.contains("://") => path,
            _ => text.into(),
        });
        // The comparison of paths ignores a last slash.
        one == other
    }

    /// Splits a text that has the form of the URL of a dataset. It does not check the name.
    pub fn split(text: &str) -> Option<Self> {
        // A URL that is copied from a browser can have a fragment.
        let text = match text.split_once('#') {
            Some((url, _)) if is_web(text) => url,
            _ => text,
        };
        let (path, query) = text.split_at(without_token(text).len());

        // Windows has a second separator. Both have one byte, so the store keeps its own spelling.
        let slashed = path.replace(std::path::is_separator, "/");
        let folder = slashed.strip_suffix("/index.html").unwrap_or(&slashed);
        let (releases, name) = folder.trim_end_matches('/').rsplit_once('/')?;

        // The store is what precedes `releases`. If nothing does, it is the current directory.
        let store = match releases.strip_suffix(RELEASES)? {
            "" => ".",
            root @ ("/" | "file:///") => root,
            // The word is the name of a host or of a bucket.
            scheme if scheme.ends_with("://") => return None,
            // The root of a drive.
            root if root.ends_with(":/") => &path[..root.len()],
            parent => &path[..parent.strip_suffix('/')?.len()],
        };
        Some(Self {
            store: format!("{store}{query}"),
            name: percent_decode_str(name).decode_utf8_lossy().into_owned(),
        })
    }

    /// Checks that the dataset is not on a web server.
    ///
    /// # Errors
    /// Returns an error that says which URL to give instead.
    pub fn check_writable(&self) -> Result<(), Fault> {
        if !is_web(&self.store) {
            return Ok(());
        }
        let name = &self.name;
        Err(Fault::configuration(message!(
            "cannot write to the dataset {name}: an http(s) URL is read-only; hint: give the directory or the bucket that the server offers, such as DIR/{RELEASES}/{name}/ or s3://BUCKET/{RELEASES}/{name}/"
        )))
    }
}

impl FromStr for DatasetAddress {
    type Err = Fault;

    fn from_str(text: &str) -> Result<Self, Fault> {
        // The message lacks the text, which can contain a password.
        let address = Self::split(text).ok_or_else(|| {
            Fault::configuration(message!(
                "cannot use the address of the dataset: it does not end with {RELEASES}/NAME/; hint: write STORE/{RELEASES}/NAME/, or give the address of a whole store as the store"
            ))
        })?;
        check_name(&address.name)
            .map_err(|fault| Fault::configuration(fault.message.without_settings()))?;
        Ok(address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_a_store_and_a_name() {
        for (text, store, name) in [
            ("https://h/a/releases/b/", "https://h/a", "b"),
            (
                "https://h/releases/b/index.html?t=1/2#top",
                "https://h?t=1/2",
                "b",
            ),
            ("s3://releases/releases/a%2Db", "s3://releases", "a-b"),
            ("file:///releases/b", "file:///", "b"),
            ("/releases/b", "/", "b"),
            ("releases/b", ".", "b"),
            (
                "a#?/releases/c/releases/releases/",
                "a#?/releases/c",
                "releases",
            ),
        ] {
            let address: DatasetAddress = text.parse().unwrap();
            assert_eq!((&*address.store, &*address.name), (store, name), "{text}");
        }
    }

    #[test]
    fn other_texts_are_no_addresses() {
        for text in [
            "b",
            "a/releases/",
            "prereleases/b",
            "a/releases/b/c",
            "s3://releases/b",
            "https://h/?a=/releases/b",
        ] {
            let fault = text.parse::<DatasetAddress>().err().unwrap();
            assert!(fault.to_string().contains("does not end with"), "{text}");
        }
        let fault = "a/releases/%2E%2E".parse::<DatasetAddress>().err().unwrap();
        assert!(
            fault.to_string().contains("as the name of a dataset"),
            "{fault}"
        );
    }
}
