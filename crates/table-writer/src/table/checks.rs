//! The reasons for which a writer stops, each with its remedy.
use iceberg_format::{POSITIONS_PROPERTY, Positions, TableMetadata, TableSchema};
use record::Offset;

use super::{Table, TableError};
use crate::warehouse::marker_key;

impl Table {
    /// Refuses a table that no reset would help, and returns the schema of any other.
    pub(super) fn check_writable(&self, table: &TableMetadata) -> Result<TableSchema, TableError> {
        let stop = |cause: &str| TableError::Stop(format!("The table {} {cause} {}", self.name, self.other_name()));
        if table.format_version() != 2 {
            return Err(stop(&format!(
                "has format version {}, and Ottla writes only version 2.",
                table.format_version()
            )));
        }
        let schema = table.schema().map_err(TableError::Stop)?;
        if table.property(POSITIONS_PROPERTY).is_none() && !schema.fields.iter().any(|it| it.name == "kafka_offset") {
            return Err(stop("exists already, and is not the table of a topic."));
        }
        self.warehouse.key_of(table.location()).map_err(|reason| stop(&format!("cannot be written: {reason}")))?;
        Ok(schema)
    }

    /// The positions from which this topic's records may be appended.
    pub(super) fn positions_of(&self, table: &TableMetadata) -> Result<Positions, TableError> {
        let Some(positions) = table.positions() else {
            let cause = format!("has no valid property {POSITIONS_PROPERTY}, which says what records it has");
            return Err(self.needs_reset(&cause, "go on all the same, which may write records twice"));
        };
        if positions.topic_id != self.topic_id {
            let cause = format!("has the records of another or an earlier topic, with the id {}", positions.topic_id);
            return Err(self.needs_reset(&cause, "add this topic's records to them, if that topic had its name"));
        }
        if positions.snapshot.is_some_and(|mark| table.is_rolled_back_before(mark)) {
            return Err(self.needs_reset("was rolled back", "go on without the rows that the rollback removed"));
        }
        Ok(positions)
    }

    /// Refuses to continue the rows of a topic with another name, because this topic's readers would get them. It also
    /// refuses a restored topic that has written to the table before another did, since its positions are gone.
    pub(super) async fn check_is_heir(&self, table: &TableMetadata) -> Result<(), TableError> {
        let id = table.positions().map(|positions| positions.topic_id);
        if id == Some(self.topic_id) || table.snapshots().is_empty() {
            return Ok(());
        }
        if id.is_some() && self.warehouse.object(&marker_key(&self.name, self.topic_id)).await?.is_some() {
            return Err(TableError::Stop(format!(
                "The table {} had records of this topic before it got another's, so it would get them twice. {}",
                self.name,
                self.other_name()
            )));
        }

        match self.warehouse.object(&marker_key(&self.name, id.unwrap_or(self.topic_id))).await? {
            Some(marker) if marker.bytes == self.topic.as_bytes() => Ok(()),
            _ => Err(TableError::Stop(format!(
                "The table {} has the records of another topic, so it cannot take those of {}. {}",
                self.name,
                self.topic,
                self.other_name()
            ))),
        }
    }

    pub(super) fn dropped(&self) -> TableError {
        self.needs_reset(
            "was dropped",
            "create it again, without its rows. If ottla.table.url has changed, undo that instead",
        )
    }

    pub(super) fn below_other_url(&self) -> TableError {
        let cause = format!(
            "was written below another ottla.table.url than {}. Give the brokers the earlier one to go on with it",
            self.warehouse.url()
        );
        self.needs_reset(&cause, "create a table without its rows here")
    }

    pub(crate) fn unconfirmed(&self, partition: i32, next: Offset) -> TableError {
        let cause = format!(
            "may lack records of partition {partition} below offset {next}: the log does not have the table's last \
             batch, as after a rollback of all disks"
        );
        self.needs_reset(&cause, "go on without them")
    }

    pub(crate) fn copied_again(&self, partition: i32, next: Offset) -> TableError {
        let cause = format!(
            "may already have some records of partition {partition} from offset {next} on: a link has copied the \
             partition again, and the copy does not have the table's last batch"
        );
        self.needs_reset(&cause, "append all of them, so that rows may repeat")
    }

    fn needs_reset(&self, cause: &str, effect: &str) -> TableError {
        let (name, topic, other_name) = (&self.name, &self.topic, self.other_name());
        TableError::Stop(format!(
            "The table {name} {cause}. `ottla table reset {topic} --continue` will {effect}. {other_name}"
        ))
    }

    pub(super) fn other_name(&self) -> String {
        format!("`ottla config set topic {} ottla.table.name=NAMESPACE.NAME` begins a new table.", self.topic)
    }
}
