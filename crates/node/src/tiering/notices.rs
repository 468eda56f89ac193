//! What the health check says about the bucket.

#[derive(Default)]
pub(crate) struct Notices {
    /// These make the cluster unhealthy.
    pub problems: Vec<String>,
    pub advice: Vec<String>,
}
