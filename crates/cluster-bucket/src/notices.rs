//! What the health check says about the bucket.

#[derive(Default)]
pub struct Notices {
    /// These make the cluster unhealthy.
    pub problems: Vec<String>,
    pub advice: Vec<String>,
}
