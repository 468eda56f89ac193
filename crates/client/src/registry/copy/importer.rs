//! Applies the steps of a copy to the target. At most one subject is in the mode IMPORT at a time, so that the others go
//! on taking registrations, and so that a copy which is killed leaves little behind.
use serde_json::{Value, json};

use super::plan::Step;
use super::settings::{self, IMPORT, LEVEL, READ_WRITE, Scope};
use crate::Error;
use crate::registry::{Entry, RegistryClient, RegistryError, path};

/// The caller must call [`Importer::restore_mode`] at the end, also after a failure.
pub struct Importer {
    target: RegistryClient,
    /// The scope that may be in the mode IMPORT, and the mode that it had of its own before.
    switched: Option<(Scope, Option<String>)>,
}

impl Importer {
    pub fn new(target: RegistryClient) -> Importer {
        Importer { target, switched: None }
    }

    /// Returns a warning, if the step has one.
    pub async fn apply(&mut self, step: &Step) -> Result<Option<String>, Error> {
        self.try_apply(step).await.map_err(|error| {
            let what = match step {
                Step::Import(import) => {
                    let Entry { subject, version, id, .. } = &import.entry;
                    format!("version {version} of the subject {subject}, with the id {id}, cannot be imported")
                }
                Step::SetConfig { scope, .. } => format!("the config of {scope} cannot be set"),
                Step::SetMode { scope, .. } => format!("the mode of {scope} cannot be set"),
                Step::SoftDelete { subject, version, id } => {
                    format!("version {version} of the subject {subject}, with the id {id}, cannot be soft-deleted")
                }
            };
            let error = Error { message: format!("{what}: {error}"), ..error.cause };
            error.hint("correct that and copy again, which continues where this copy has stopped")
        })
    }

    pub async fn restore_mode(&mut self) -> Result<(), Error> {
        let Some((scope, earlier)) = self.switched.clone() else { return Ok(()) };
        self.try_restore_mode().await.map_err(|error| {
            let request = match earlier {
                Some(mode) => format!("PUT {} with {}", scope.path("mode"), json!({ "mode": mode })),
                None => format!("DELETE {}", scope.path("mode")),
            };
            let error = Error { message: format!("{scope} may still be in the mode IMPORT: {error}"), ..error.cause };
            error.hint(format!("send {request} to the target's registry"))
        })
    }

    async fn try_apply(&mut self, step: &Step) -> Result<Option<String>, RegistryError> {
        match step {
            Step::Import(import) => {
                let Entry { subject, version, id, guid, .. } = &import.entry;
                self.switch_to_import(&Scope(subject.clone())).await?;

                let mut body = import.schema_json();
                body["id"] = json!(id);
                body["version"] = json!(version);
                let response =
                    self.target.call("POST", path("subjects", Some(subject)) + "/versions", Some(body)).await?;

                // A GUID is a hash of the text, which the target may print in another way.
                let has_other_guid = guid.as_ref().is_some_and(|guid| response["guid"] != **guid);
                let warning = "so records that name it by its GUID cannot be read";
                return Ok(has_other_guid.then(|| format!("the id {id} of {subject} has another GUID now, {warning}")));
            }
            Step::SetConfig { scope, fields } => {
                self.make_writable(scope).await?;
                let mut fields = fields.clone();
                if let Some(level) = fields.remove(LEVEL) {
                    fields.insert("compatibility".to_owned(), level);
                }
                self.target.set(scope.path("config"), Some(Value::Object(fields))).await?;
            }
            Step::SetMode { scope, mode } => {
                self.try_restore_mode().await?;
                self.set_mode(scope, Some(mode)).await?;
            }
            Step::SoftDelete { subject, version, .. } => {
                self.make_writable(&Scope(subject.clone())).await?;
                match self.target.delete(subject, Some(*version), false).await {
                    // A retry finds the version soft-deleted already.
                    Err(error) if error.code == Some(40406) => {}
                    deleted => drop(deleted?),
                }
            }
        }
        Ok(None)
    }

    async fn make_writable(&mut self, scope: &Scope) -> Result<(), RegistryError> {
        if self.is_switched(scope) {
            return Ok(());
        }
        self.try_restore_mode().await?;
        match settings::mode(&self.target, scope.path("mode") + "?defaultToGlobal=true").await?.as_deref() {
            Some(IMPORT | READ_WRITE) => Ok(()),
            _ => self.switch_to_import(scope).await,
        }
    }

    async fn switch_to_import(&mut self, scope: &Scope) -> Result<(), RegistryError> {
        if self.is_switched(scope) {
            return Ok(());
        }
        self.try_restore_mode().await?;

        // The earlier mode is noted first, because a request that times out may have had its effect.
        self.switched = Some((scope.clone(), settings::mode(&self.target, scope.path("mode")).await?));
        self.set_mode(scope, Some(IMPORT)).await
    }

    fn is_switched(&self, scope: &Scope) -> bool {
        self.switched.as_ref().is_some_and(|(switched, _)| switched == scope)
    }

    async fn try_restore_mode(&mut self) -> Result<(), RegistryError> {
        if let Some((scope, earlier)) = &self.switched
            && settings::mode(&self.target, scope.path("mode")).await? != *earlier
        {
            self.set_mode(scope, earlier.as_deref()).await?;
        }
        self.switched = None;
        Ok(())
    }

    /// Without `force`, only a subject that has no versions can be put into the mode IMPORT.
    async fn set_mode(&self, scope: &Scope, mode: Option<&str>) -> Result<(), RegistryError> {
        self.target.set(scope.path("mode") + "?force=true", mode.map(|mode| json!({ "mode": mode }))).await
    }
}
