//! Replaces a node of Apache Kafka: checks what would block that, adopts its directories in place, and gives them back
//! (docs/migration.md).
pub mod check;
mod concurrency;
pub mod conversion;
pub mod tiered;
