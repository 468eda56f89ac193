use schemas::JsonStyle::{Plain, Standard};

use super::*;

pub(super) const ALL_TYPES: &str = r#"syntax = "proto3";
import "google/protobuf/any.proto"; import "google/protobuf/duration.proto"; import "google/protobuf/struct.proto";
import "google/protobuf/field_mask.proto"; import "google/protobuf/timestamp.proto";
import "google/protobuf/wrappers.proto";
message M {
  int32 a = 1; uint64 b = 2; sint64 c = 3; sfixed32 d = 4; float e = 5; repeated double f = 6; bytes g = 7;
  repeated E h = 8; map<int64, N> i = 9; oneof o { bool j = 10; N k = 11; }
  repeated google.protobuf.Timestamp l = 12; repeated google.protobuf.Duration m = 13; google.protobuf.Struct n = 14;
  google.protobuf.Int64Value p = 15; google.protobuf.FieldMask q = 16; repeated google.protobuf.Any r = 17;
}
message N { optional string s = 1; N next = 2; }
enum E { Z = 0; ONE = 1; }"#;

pub(super) const ALL_VALUES: &str = concat!(
    r#"{"a":-1,"b":18446744073709551615,"c":-9223372036854775808,"d":-2,"e":0.1,"f":[-0.0,1e300,"NaN","-Infinity"],"#,
    r#""g":"/+8=","h":["ONE",7],"i":{"-5":{"s":""}},"j":false,"#,
    r#""l":["0001-01-01T00:00:00Z","1969-12-31T23:59:59.000000001Z",{"seconds":999999999999,"nanos":0}],"#,
    r#""m":["-0.500s","3s"],"n":{"x":[null,1.5,"é",true,{}]},"p":0,"q":"a.fooBar,b","#,
    r#""r":[{"@type":"t/N","s":"x"},{"@type":"t/N"},{"@type":"t/google.protobuf.Duration","value":"1s"},"#,
    r#"{"type_url":"t/Unknown","value":"AQ=="}]}"#
);

#[test]
fn a_record_from_python_is_read_and_written_in_both_styles() {
    let order = parse(PYTHON_ORDER, CUSTOMER).unwrap();
    let payload = [
        0, 8, 129, 128, 128, 128, 128, 128, 128, 16, 18, 5, 10, 1, 97, 16, 1, 26, 4, 10, 2, 65, 108, 34, 12, 8, 152,
        199, 156, 178, 6, 16, 128, 202, 181, 238, 1, 42, 0,
    ];
    let rest = r#""counts":{"a":1},"customer":{"name":"Al"},"at":"2024-05-17T09:30:00.500Z","note":""}"#;
    for (style, id) in [(Plain, r#""order_id":9007199254740993"#), (Standard, r#""orderId":"9007199254740993""#)] {
        let json = format!("{{{id},{rest}");
        assert_eq!(decode(&order, &payload, style).unwrap(), json);
        assert_eq!(encode(&order, &json, None).unwrap(), payload);
    }
    assert_eq!(decode(&order, &[0], Plain).unwrap(), r#"{"order_id":0,"counts":{}}"#);
    assert_eq!(encode(&order, r#"{"n":-1}"#, Some("Line")).unwrap(), [4, 0, 2, 8, 1]);
}

#[test]
fn every_type_comes_back_as_it_was() {
    let schema = schema(ALL_TYPES);
    let payload = encode(&schema, ALL_VALUES, None).unwrap();
    assert_eq!(decode(&schema, &payload, Plain).unwrap(), ALL_VALUES);
    assert_eq!(encode(&schema, &decode(&schema, &payload, Standard).unwrap(), None).unwrap(), payload);
    let exact = encode(&schema, r#"{"a":1.50e1,"b":"100e-2","k":null}"#, None);
    assert_eq!(exact.unwrap(), [0, 8, 15, 16, 1]);
}

#[test]
fn the_path_counts_only_the_messages_that_the_text_declares() {
    let text = "package p; message A {} message B { map<int32, int32> m = 1; message C { int32 c = 1; } }";
    let schema = schema(&proto3(text));
    for name in ["C", "B.C", "p.B.C", ".p.B.C"] {
        assert_eq!(encode(&schema, r#"{"c":1}"#, Some(name)).unwrap(), [4, 2, 0, 8, 1]);
    }
    assert_eq!(decode(&schema, &[4, 2, 0, 8, 1], Plain).unwrap(), r#"{"c":1}"#);
    assert_eq!(decode(&schema, &[2, 0], Plain).unwrap(), "{}");
    assert!(encode(&schema, "{}", Some("D")).unwrap_err().contains("Use a full name: p.A, p.B"));
    for path in [&[][..], &[1], &[2, 4], &[4, 0, 0], &[0xfe, 0xff, 0xff, 0xff, 0x0f, 0]] {
        assert!(decode(&schema, path, Plain).unwrap_err().contains("indexes"));
    }
}

#[test]
fn a_path_never_leads_to_the_entry_of_a_map() {
    // Confluent's JavaScript client registers a descriptor, and writes the index 0 for `Line`.
    let descriptor = parse(super::PYTHON_ORDER, super::CUSTOMER).unwrap();
    for index in [0, 2] {
        assert_eq!(decode(&descriptor, &[4, 0, index, 8, 2], Plain).unwrap(), r#"{"n":1}"#);
    }
    // Its Go client registers a text, and writes the index 1 for `C`.
    let as_go_writes = |nested: &str, index: u8| {
        let text = proto3(&format!("message B {{ map<int32, int32> m = 1; {nested} message C {{ int32 c = 1; }} }}"));
        decode(&schema(&text), &[4, 0, 2 * index, 8, 1], Plain)
    };
    for (nested, index) in [("", 1), ("message D {}", 2), ("map<int32, int32> n = 2;", 2)] {
        assert_eq!(as_go_writes(nested, index).unwrap(), r#"{"c":1}"#);
    }
    assert!(as_go_writes("map<int32, int32> n = 2; message D {}", 2).unwrap_err().contains("indexes"));
}

#[test]
fn unknown_fields_are_skipped_and_repeated_ones_are_merged() {
    let text = "message M { int32 a = 1; repeated int32 b = 2; M m = 3; oneof o { int32 x = 4; int32 y = 5; } }";
    let unknown = [72, 1, 82, 1, 0, 91, 8, 9, 92, 13, 0, 0, 0, 0];
    let known = [8, 1, 8, 2, 16, 1, 18, 2, 2, 3, 26, 2, 8, 7, 26, 2, 16, 8, 40, 1, 32, 2];
    let json = decode(&schema(&proto3(text)), &[&[0][..], &known, &unknown].concat(), Plain);
    assert_eq!(json.unwrap(), r#"{"a":2,"b":[1,2,3],"m":{"a":7,"b":[8]},"x":2}"#);
}

#[test]
fn proto2_has_groups_required_fields_and_unpacked_lists() {
    let schema = schema(
        "message M { required int32 a = 1; repeated int32 b = 2; optional group G = 3 { optional bool c = 1; } }",
    );
    let (json, payload) = (r#"{"a":0,"b":[1,2],"g":{"c":true}}"#, [0, 8, 0, 16, 1, 16, 2, 27, 8, 1, 28]);
    assert_eq!(encode(&schema, json, None).unwrap(), payload);
    assert_eq!(decode(&schema, &payload, Plain).unwrap(), json);
    let missing = "The record does not fit its schema at M.a: the required field is missing.";
    assert_eq!(encode(&schema, "{}", None).unwrap_err(), missing);
    assert_eq!(decode(&schema, &[0], Plain).unwrap_err(), missing);
}

#[test]
fn a_value_that_does_not_fit_is_named() {
    let schema = schema(ALL_TYPES);
    for (json, error) in [
        (r#"{"a":2147483648}"#, "M.a: expected a value of the type int32, but found 2147483648"),
        (r#"{"a":1.5}"#, "M.a: expected"),
        (r#"{"b":-1}"#, "M.b: expected"),
        (r#"{"e":1e39}"#, "M.e: expected"),
        (r#"{"h":["TWO"]}"#, "M.h: expected a value of the type E"),
        (r#"{"k":{"next":{"z":1}}}"#, "M.k.next.z: the message has no such field"),
        (r#"{"j":true,"k":{}}"#, "M.k: it is in a oneof with j"),
        (r#"{"l":["é"]}"#, "M.l: expected a value like"),
        (r#"{"l":["99999999999999999999-01-01T00:00:00Z"]}"#, "M.l: expected"),
        (r#"{"m":["-9223372036854775808.9s"]}"#, "M.m: expected"),
        (r#"{"m":["18446744073709551615s"]}"#, "M.m: expected"),
        ("[]", "M: expected an object"),
        ("{", "line 1, column 2"),
    ] {
        let found = encode(&schema, json, None).unwrap_err();
        assert!(found.contains(error), "{found}");
    }
    for payload in
        [&[0, 8][..], &[0, 58, 0xff, 0xff, 0xff, 0xff, 0x0f], &[0, 12], &[0, 11], &[0, 0], &[0, 90, 3, 10, 1, 0xff]]
    {
        assert!(decode(&schema, payload, Plain).is_err(), "{payload:?}");
    }
}

#[test]
fn the_length_of_the_json_is_bounded_exactly() {
    let schema = schema(ALL_TYPES);
    let payload = encode(&schema, ALL_VALUES, None).unwrap();
    for limit in 0..=ALL_VALUES.len() {
        assert_eq!(schema.decode(&payload, Plain, limit, &mut Vec::new()).is_ok(), limit == ALL_VALUES.len());
    }
}
