//! TLS, passwords and permissions.

#[cfg(feature = "servers")]
mod least_rights;
mod secrets;
#[cfg(feature = "servers")]
mod secure_kafka;
#[cfg(feature = "servers")]
mod secure_postgres;
#[cfg(feature = "servers")]
mod secure_store;
mod store_errors;
