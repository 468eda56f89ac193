//! The unit tests that load whole configurations.
mod external_sources;
mod listener_security;
mod loading;
