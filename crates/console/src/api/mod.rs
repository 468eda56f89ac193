//! All routes below `/api/v1`, in one module for each subject.
use crate::Routes;

pub fn routes() -> Routes {
    #[allow(unused_mut)]
    let mut api = Routes::default();
    api
}
