//! TLS, passwords and permissions.

mod secrets;
mod secure_kafka;
mod secure_postgres;
mod secure_store;
