//! Compares the host with the names in a certificate, as libpq does.
//!
//! The check of OpenSSL differs: it takes any common name, but no IP address in one.

use std::net::IpAddr;

use openssl::{nid::Nid, x509::X509Ref};

/// Returns whether a certificate is for a host. Its first common name counts unless it has an
/// alternative name of the host's kind.
pub(super) fn is_for(certificate: &X509Ref, host: &str) -> bool {
    let address = host.parse().ok().map(|address| match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    });

    let mut has_name_of_same_kind = false;
    for name in certificate.subject_alt_names().iter().flatten() {
        if let Some(pattern) = name.dnsname() {
            has_name_of_same_kind |= address.is_none();
            if matches_host(pattern.as_bytes(), host) {
                return true;
            }
        } else if let (Some(certified), Some(address)) = (name.ipaddress(), &address) {
            has_name_of_same_kind = true;
            if certified == address.as_slice() {
                return true;
            }
        } else if name.ipaddress().is_none() && name.email().is_none() && name.uri().is_none() {
            // It can be a DNS name that is no text. OpenSSL then has not compared the common name
            // with the constraints of the authorities.
            has_name_of_same_kind |= address.is_none();
        }
    }

    let mut common_names = certificate.subject_name().entries_by_nid(Nid::COMMONNAME);
    !has_name_of_same_kind
        && common_names
            .next()
            .is_some_and(|name| matches_host(name.data().as_slice(), host))
}

/// Returns whether a name in a certificate stands for a host. `*.` stands for one label.
fn matches_host(pattern: &[u8], host: &str) -> bool {
    match (pattern.strip_prefix(b"*."), host.split_once('.')) {
        (Some(domain), Some((label, rest))) => {
            !label.is_empty() && !domain.is_empty() && domain.eq_ignore_ascii_case(rest.as_bytes())
        }
        _ => pattern.eq_ignore_ascii_case(host.as_bytes()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_stands_for_one_label() {
        for (pattern, host, expected) in [
            ("DB.example", "db.example", true),
            ("*.example", "db.example", true),
            ("*.example", "a.db.example", false),
            ("*.example", "example", false),
            ("d*.example", "db.example", false),
            ("*.", "db.", false),
            ("*", "db", false),
            ("db.example\0.other", "db.example", false),
        ] {
            let is_match = matches_host(pattern.as_bytes(), host);
            assert_eq!(is_match, expected, "{pattern} for {host}");
        }
    }
}
