//! The type of the records of one schema, or of one message of a Protobuf schema, and the typed walk of their payloads.
use std::sync::Arc;

use crate::schema::{Parsed, Schema};
use crate::value_type::{Stop, TreeBuilder, ValueType, Visitor};
use crate::{InvalidRecord, json_schema, protobuf};

pub struct RecordType {
    schema: Arc<Schema>,
    root: ValueType,
    node_count: usize,
    /// For Protobuf, how each node is found in the payload.
    sources: protobuf::walk::Sources,
}

impl RecordType {
    /// Splits what follows the schema id into the indexes of a Protobuf message, which are empty for other formats,
    /// and the body.
    pub fn split<'a>(schema: &Schema, payload: &'a [u8]) -> Result<(&'a [u8], &'a [u8]), InvalidRecord> {
        match schema.parsed {
            Parsed::Protobuf(_) => protobuf::walk::split_indexes(payload),
            _ => Ok((&[], payload)),
        }
    }

    pub fn new(schema: Arc<Schema>, indexes: &[u8]) -> Result<RecordType, InvalidRecord> {
        let (mut builder, mut sources) = (TreeBuilder::default(), protobuf::walk::Sources::default());
        let root = match &schema.parsed {
            Parsed::Avro(avro) => avro.value_type(&mut builder),
            Parsed::Json(json) => json.value_type(&mut builder),
            Parsed::Protobuf(protobuf) => sources.root(&mut builder, protobuf.message(indexes)?),
        };
        Ok(RecordType { root: root.map_err(Stop::sentence)?, node_count: builder.node_count, schema, sources })
    }

    pub fn root(&self) -> &ValueType {
        &self.root
    }

    pub fn node_count(&self) -> usize {
        self.node_count
    }

    /// Passes the values of `body` to `visitor`. It fails if one value of JSON would be longer than `json_bytes_max`.
    pub fn walk(&self, body: &[u8], json_bytes_max: usize, visitor: &mut Visitor<'_>) -> Result<(), InvalidRecord> {
        match &self.schema.parsed {
            Parsed::Avro(avro) => avro.walk(&self.root, body, json_bytes_max, visitor),
            Parsed::Json(_) => json_schema::walk::record(&self.root, body, json_bytes_max, visitor),
            Parsed::Protobuf(_) => self.sources.walk(&self.root, body, json_bytes_max, visitor),
        }
    }
}
