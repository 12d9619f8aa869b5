//! TLS for connections to stores and web servers.

/// Chooses the cryptography of rustls: `ring`, which compiles much faster than the
/// default `aws-lc-rs`.
///
/// Does nothing if the program has already installed a provider of its own, which is then used.
#[expect(deprecated, reason = "ring has no post-quantum algorithms")]
pub fn install_provider() {
    let _ = rustls::crypto::ring::default_provider().install_default();
}
