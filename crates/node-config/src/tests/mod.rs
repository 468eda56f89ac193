//! The unit tests that load whole configurations.
mod listener_security;
mod loading;
mod older_kafka;
mod providers_jaas_and_docker;
mod strimzi;
