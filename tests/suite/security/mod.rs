//! TLS, passwords and permissions.

mod least_rights;
mod secrets;
mod secure_kafka;
mod secure_postgres;
mod secure_store;
mod store_errors;
