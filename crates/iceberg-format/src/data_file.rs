//! What a manifest says about a Parquet file, apart from its path.

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct DataFile {
    pub record_count: u64,
    pub size_bytes: u64,
    /// The first 100 columns that are not inside a list or a map.
    pub columns: Vec<ColumnMetrics>,
    /// Where each row group begins.
    pub split_offsets: Vec<u64>,
}

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct ColumnMetrics {
    pub field_id: i32,
    pub size_bytes: u64,
    /// This count includes nulls and NaN.
    pub value_count: u64,
    pub null_count: u64,
    /// Only floats and doubles have this count.
    pub nan_count: Option<u64>,
    /// The bounds are in Iceberg's binary form of a single value. They leave out nulls and NaN.
    pub lower_bound: Option<Vec<u8>>,
    pub upper_bound: Option<Vec<u8>>,
}
