//! Raises the directory's format before its journal gets the first record of a tiered log. An older build would take
//! such a record for damage or for a torn write, and must refuse the directory instead.
use record::Offset;

use super::{FlushError, Flusher, io_error};
use crate::log::{Log, LogStartError, resolve};
use crate::log_dir_layout;
use crate::log_dir_shared_state::TicketSender;
use crate::meta_properties::{MetaProperties, TIERED_FORMAT};

impl Flusher {
    pub(super) fn begin_tiering(
        &mut self,
        log: &Log,
        sender: TicketSender<Result<Offset, LogStartError>>,
    ) -> Result<(), FlushError> {
        let raised = self.raise_format();
        match &raised {
            Ok(()) => log.request_tiered(true, sender),
            Err(_) => resolve(sender, Err(LogStartError::Paused)),
        }
        raised
    }

    pub(super) fn raise_format(&mut self) -> Result<(), FlushError> {
        // Recovery has synced the directory, so a format that it found is durable.
        if self.properties.format < TIERED_FORMAT {
            let raised = MetaProperties { format: TIERED_FORMAT, ..self.properties.clone() };
            let path = self.shared.path.join(log_dir_layout::META);
            let replaced = env::disk::replace_file(&*self.shared.env.disk, &path, raised.to_text().as_bytes());
            replaced.map_err(|error| io_error("the format in meta.properties cannot be raised", &error))?;
            self.meta_content = raised.to_text().into_bytes();
            self.properties = raised;
            self.shared.has_raised_format.store(true, std::sync::atomic::Ordering::Relaxed);
        }
        Ok(())
    }
}
