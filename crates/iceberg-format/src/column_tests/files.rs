//! Bounds, row groups and the merge of files.
use super::values::{NESTED, nested_schema};
use super::*;
use crate::merge_files;

#[test]
fn bounds_are_truncated_and_leave_out_nan() {
    let check = |kind: &str, values: &[&str], lower: Option<&[u8]>, upper: Option<&[u8]>| {
        let schema = avro(&[("a", kind)]);
        let payloads: Vec<_> = values.iter().map(|value| encode(&schema, &format!(r#"{{"a":{value}}}"#))).collect();
        let mut table = new_table();
        let (_, file) = write(&mut table, &schema, &payloads);
        let inputs: Vec<_> = payloads.chunks(1).map(|payload| write(&mut table, &schema, payload).0).collect();
        let merged = merge_files(&inputs).unwrap().unwrap().file;
        for column in [file.columns.last().unwrap(), merged.columns.last().unwrap()] {
            assert_eq!((column.lower_bound.as_deref(), column.upper_bound.as_deref()), (lower, upper), "{values:?}");
        }
        file.columns.last().map(|column| (column.value_count, column.null_count, column.nan_count)).unwrap()
    };
    let counts =
        check(r#"["null","int"]"#, &["1", "null", "-2", "256"], Some(&[254, 255, 255, 255]), Some(&[0, 1, 0, 0]));
    assert_eq!(counts, (4, 1, None));
    let zeros = [(-0.0_f64).to_le_bytes(), 0.0_f64.to_le_bytes()];
    assert_eq!(check(r#""double""#, &[r#""NaN""#, "0.0", "-0.0"], Some(&zeros[0]), Some(&zeros[1])), (3, 0, Some(1)));
    check(r#""float""#, &[r#""NaN""#; 2], None, None);
    check(r#""boolean""#, &["true", "false"], Some(&[0]), Some(&[1]));
    for precision in [5, 15, 25] {
        let kind = format!(r#"{{"type":"bytes","logicalType":"decimal","precision":{precision}}}"#);
        check(&kind, &["0", "128", "-128"], Some(&[0x80]), Some(&[0, 0x80]));
    }
    let quoted = |text: &str| format!("\"{}\"", text.repeat(40));
    let (lower, upper) = ("é".repeat(16), "\u{d7ff}".repeat(15) + "\u{e000}");
    check(r#""string""#, &[&quoted("é"), &quoted("\u{d7ff}")], Some(lower.as_bytes()), Some(upper.as_bytes()));
    check(r#""string""#, &[r#""""#, &quoted("\u{10ffff}")], Some(b""), None);
    check(r#""bytes""#, &[&quoted("AAAA"), &format!("\"AP//{}\"", "/".repeat(40))], Some(&[0; 16]), Some(&[1]));
}

#[test]
fn a_large_file_has_row_groups_and_bounds_over_all_of_them() {
    let mut writer = DataFileWriter::new(&stored(&TableSchema::base(Mode::Raw))).unwrap();
    for offset in 0..60 {
        let value = vec![offset as u8; 300_000];
        assert_eq!(writer.append(&row(&record(offset, Some(&value)), Decoding::Raw)), Ok(Appended::Row));
        assert!(writer.size_bytes() < 16 << 20);
    }
    let (bytes, file) = finish(writer);
    assert_eq!((file.record_count, file.split_offsets.len(), file.split_offsets[0]), (60, 2, 4));
    let bounds = (file.columns[1].lower_bound.clone().unwrap(), file.columns[1].upper_bound.clone().unwrap());
    assert_eq!(bounds, (0_i64.to_le_bytes().to_vec(), 59_i64.to_le_bytes().to_vec()));
    let reader = SerializedFileReader::new(bytes).unwrap();
    let is_intact = |(offset, row): (usize, Result<parquet::record::Row, _>)| matches!(row.unwrap().get_column_iter().last(), Some((_, Cell::Bytes(value))) if value.data() == [offset as u8; 300_000]);
    assert_eq!(reader.get_row_iter(None).unwrap().enumerate().map(is_intact).collect::<Vec<_>>(), [true; 60]);
}

#[test]
fn a_merge_has_the_rows_of_the_files_that_are_alike() {
    let (mut table, schema) = (new_table(), nested_schema());
    let payloads: Vec<_> = NESTED.repeat(200).iter().map(|(json, _)| encode(&schema, json)).collect();
    let files = [
        write(&mut new_table(), &avro(&[("a", r#""int""#)]), &[vec![2]]).0,
        write(&mut table, &schema, &payloads[..3]).0,
        Bytes::from_static(b"not Parquet"),
        write(&mut table, &schema, &payloads).0,
    ];
    let merged = merge_files(&files).unwrap().unwrap();
    assert_eq!((merged.inputs, merged.file.record_count, merged.file.split_offsets), (vec![1, 3], 803, vec![4]));
    assert_eq!(read(&merged.chunks.concat().into(), 0), [read(&files[1], 0), read(&files[3], 0)].concat());
    assert!(merge_files(&files[..3]).unwrap().is_none());
}

#[test]
fn a_damaged_file_fails_the_merge_without_a_panic() {
    let schema = nested_schema();
    let file = write(&mut new_table(), &schema, &NESTED.map(|(json, _)| encode(&schema, json))).0;
    let fails = |at: &usize| {
        let mut damaged = file.to_vec();
        damaged[*at] ^= 0x15;
        merge_files(&[file.clone(), damaged.into()]).is_err()
    };
    assert!((0..file.len()).step_by(3).filter(fails).count() > 20);
}
