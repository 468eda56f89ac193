//! Writes a node's log to stderr. If that is systemd's journal, each line begins with its priority, as sd-daemon(3)
//! describes, so that `journalctl --priority` finds it.
use std::io::{self, Write};

use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

#[derive(Clone, Copy)]
pub struct LogOutput {
    is_journal: bool,
    level: Level,
}

impl LogOutput {
    pub fn stderr() -> LogOutput {
        LogOutput { is_journal: env::process::stderr_is_journal(), level: Level::INFO }
    }

    /// Prints why the process ends, whatever the log level is.
    pub fn print_error(self, text: &str) {
        // A write error is ignored, since stderr may be closed.
        let _ = LogOutput { level: Level::ERROR, ..self }.write_all(format!("{text}\n").as_bytes());
    }
}

impl MakeWriter<'_> for LogOutput {
    type Writer = LogOutput;

    fn make_writer(&self) -> LogOutput {
        *self
    }

    fn make_writer_for(&self, metadata: &Metadata<'_>) -> LogOutput {
        LogOutput { level: *metadata.level(), ..*self }
    }
}

impl Write for LogOutput {
    /// `text` consists of whole lines.
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        let mut stderr = io::stderr().lock();
        if self.is_journal {
            let priority: &[u8] = match self.level {
                Level::ERROR => b"<3>",
                Level::WARN => b"<4>",
                Level::INFO => b"<6>",
                _ => b"<7>",
            };
            for line in text.split_inclusive(|byte| *byte == b'\n') {
                stderr.write_all(&[priority, line].concat())?;
            }
        } else {
            stderr.write_all(text)?;
        }
        Ok(text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
