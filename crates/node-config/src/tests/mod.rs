//! The unit tests that load whole configurations.
mod listener_security;
mod loading;
mod providers_jaas_and_docker;
