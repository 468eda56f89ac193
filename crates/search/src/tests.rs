//! Tests of the conditions, the transactions and the limits of a scan, on batches in memory.
use record::control_records::EndTxnMarker;
use record::{BatchBuilder, Compression, Decompressor, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};
use schemas::{EncodeOptions, Format, Schema, SchemaId, Validation};

use crate::decimal::Decimal;
use crate::*;

fn at(offset: i64, mut batch: Vec<u8>) -> Vec<u8> {
    batch[..8].copy_from_slice(&offset.to_be_bytes());
    batch
}

/// Each value's timestamp is its index.
fn batch(mut builder: BatchBuilder, values: &[&str]) -> Vec<u8> {
    for (index, value) in values.iter().enumerate() {
        builder.append(Timestamp(index as i64), None, Some(value.as_bytes()));
    }
    builder.build()
}

fn query(filter: Filter) -> ScanRecords {
    ScanRecords { end_offset: i64::MAX, filter, matches_max: usize::MAX, ..ScanRecords::default() }
}

fn scan(query: ScanRecords, bytes: &[u8]) -> Scanned {
    let mut scan = Scan::new(query).unwrap();
    scan.search(bytes, &mut Decompressor::new(), &|| false);
    scan.into_result()
}

fn offsets(scanned: &Scanned) -> Vec<i64> {
    scanned.records.iter().map(|record| record.offset).collect()
}

/// Returns the indexes of the values that match. Alone in a batch, a value cannot profit from the clues in another.
fn matching(filter: Filter, values: &[&str]) -> Vec<i64> {
    let together = offsets(&scan(query(filter.clone()), &batch(BatchBuilder::new(Compression::Lz4), values)));
    let alone = (0..).zip(values).flat_map(|(offset, value)| at(offset, batch(BatchBuilder::default(), &[value])));
    assert_eq!(offsets(&scan(query(filter), &alone.collect::<Vec<_>>())), together);
    together
}

fn field(condition: &str) -> Filter {
    Filter { fields: vec![condition.to_owned()], ..Filter::default() }
}

fn typed_key(key: &str, key_type: KeyType) -> Filter {
    Filter { key: Some(key.to_owned()), key_type: Some(key_type), ..Filter::default() }
}

fn pattern(pattern: &str) -> Filter {
    Filter { pattern: Some(pattern.to_owned()), ..Filter::default() }
}

#[test]
fn numbers_are_compared_without_rounding() {
    let ascending: [&[&str]; 11] = [
        &["-1e400"],
        &["-9223372036854775808"],
        &["-1.5", "-15e-1"],
        &["0", "-0", "0.000", "0e9"],
        &["1e-99999999999999999999"],
        &["0.0501", "5.01E-2"],
        &["0.1"],
        &["100", "1e2", "1.0e+2", "100.00", "0.01e4"],
        &["100.01"],
        &["9007199254740992.0"],
        &["9007199254740993", "9.007199254740993e15"],
    ];
    let all: Vec<_> = (0..).zip(ascending).flat_map(|(rank, same)| same.iter().map(move |it| (rank, it))).collect();
    for ((rank, text), (other_rank, other)) in all.iter().flat_map(|a| all.iter().map(move |b| (a, b))) {
        let order = Decimal::parse(text.as_bytes()).unwrap().compare(&Decimal::parse(other.as_bytes()).unwrap());
        assert_eq!(order, i32::cmp(rank, other_rank), "{text} and {other}");
    }
    for text in ["", "-", "007", "1.", ".5", "1e", "+1", "1x", "1e1.5"] {
        assert!(Decimal::parse(text.as_bytes()).is_none(), "{text}");
    }
}

#[test]
fn a_field_is_found_however_it_is_written() {
    let ids = [
        r#"{"id":9007199254740993}"#,
        r#"{"id":9007199254740992}"#,
        r#" { "x" : [1, {"id": 2}, "]\"}"] , "id" : 900.7199254740993e13 } "#,
        r#"{"\u0069d":"9007199254740993"}"#,
        r#"{"x":{"id":9007199254740993}}"#,
        r#"{"id":9007199254740993,"#,
        r#"{"id":null}"#,
        "9007199254740993",
    ];
    assert_eq!(matching(field("id = 9007199254740993"), &ids), [0, 2, 3]);
    assert_eq!(matching(field("id<9007199254740993"), &ids), [1]);
    assert_eq!(matching(field("id != 9007199254740993"), &ids), [1, 6]);
    assert_eq!(matching(field("id == null"), &ids), [6]);
    assert_eq!(matching(field("id"), &ids), [0, 1, 2, 3, 6]);
    assert_eq!(matching(field("$.x[1].id >= 2 && x[*] ~ \"]\\\"\""), &ids), [2]);
    assert_eq!(matching(field("x[0].id"), &ids), [0; 0]);
    for digits in ["12345", "9007199254740993"] {
        for point in 1..digits.len() {
            let written = format!(r#"{{"id":{}.{}e{}}}"#, &digits[..point], &digits[point..], digits.len() - point);
            assert_eq!(matching(field(&format!("id = {digits}")), &[&written]), [0], "{written}");
        }
    }

    let names =
        [r#"{"a b":"José/1"}"#, r#"{"a b":"Jos\u00e9/1"}"#, r#"{"a b":"José\/1"}"#, r#"{"a b":"José/12"}"#, "{}"];
    assert_eq!(matching(field(r#"["a b"] = José/1"#), &names), [0, 1, 2]);
    assert_eq!(matching(field(r#"["a b"] ~ é/1"#), &names), [0, 1, 2, 3]);
    assert_eq!(matching(field(r#"["a b"] > José/1"#), &names), [3]);
    assert_eq!(matching(field("[*]"), &["[]", "[ ]", "[0]"]), [2]);
}

#[test]
fn and_binds_tighter_than_or() {
    let values = [r#"{"a":"x"}"#, r#"{"b":"y"}"#, r#"{"b":"y","c":1}"#, r#"{"a":"x||y"}"#, "[1]"];
    assert_eq!(matching(field("a = x || b = y && c"), &values), [0, 2]);
    assert_eq!(matching(field("c&&b=y||a=x"), &values), [0, 2]);
    assert_eq!(matching(field(r#"a = "x||y" || [0] = 1"#), &values), [3, 4]);
}

#[test]
fn a_typed_key_is_compared_and_printed_as_java_writes_it() {
    let uuid = "00112233-4455-6677-8899-aabbccddeeff";
    let binary = 0x0011_2233_4455_6677_8899_aabb_ccdd_eeff_u128.to_be_bytes();
    let keys: [(&[u8], _, _); 5] = [
        (b"\xff\xff\xff\xfe", "-2", KeyType::Int),
        (b"\0\0\0\0\0\0\x06\x09", "1545", KeyType::Long),
        (b"\x3f\xf8\0\0\0\0\0\0", "1.5", KeyType::Double),
        (&binary, uuid, KeyType::Uuid),
        (uuid.as_bytes(), uuid, KeyType::Uuid),
    ];
    let mut builder = BatchBuilder::default();
    for (key, text, key_type) in keys {
        builder.append(Timestamp(0), Some(key), None);
        assert_eq!((key_type.text(key).as_deref(), key_type.text(b"abc")), (Some(text), None));
    }
    let bytes = builder.build();
    let found = keys.map(|(_, text, key_type)| offsets(&scan(query(typed_key(text, key_type)), &bytes)));
    assert_eq!(found, [vec![0], vec![1], vec![2], vec![3, 4], vec![3, 4]]);
    assert!(!serde_json::to_string(&Filter::default()).unwrap().contains("key_type"), "an older broker refuses it");
}

#[test]
fn deep_and_truncated_json_needs_no_stack() {
    let deep = format!(r#"{{"a":{}{},"b":1}}"#, "[".repeat(200_000), "]".repeat(200_000));
    assert_eq!(matching(field("b = 1"), &[&deep, &deep[..300_000]]), [0]);
    let whole = r#"{"a":[{"b":"\\"},"\"",-1.5e3],"c":{"d":true}}"#;
    let beginnings: Vec<&str> = (0..=whole.len()).map(|length| &whole[..length]).collect();
    assert_eq!(matching(field("a[*] < 0 && c.d = true"), &beginnings), [whole.len() as i64]);
}

#[test]
fn text_key_header_and_time_are_tested_in_their_own_places() {
    let mut builder = BatchBuilder::default();
    builder.append(Timestamp(30), Some(b"alice"), None);
    builder.append(Timestamp(10), Some(b"alice2"), Some(b"trace"));
    builder.append_with_headers(Timestamp(20), None, Some(b"\xff ALICE"), &[(b"trace", Some(b"a=b"))]);
    builder.append_with_headers(Timestamp(40), None, Some(b"a=b"), &[(b"trace", None), (b"by", Some(b"alice"))]);
    let bytes = builder.build();
    let found = |filter| offsets(&scan(query(filter), &bytes));
    let (any, some) = (Filter::default, |text: &str| Some(text.to_owned()));
    assert_eq!(found(Filter { text: some("alice"), ..any() }), [0, 1, 3]);
    assert_eq!(found(Filter { text: some("aLice"), ignore_case: true, ..any() }), [0, 1, 2, 3]);
    assert_eq!(found(Filter { text: some("a.b"), ignore_case: true, ..any() }), [0; 0]);
    assert_eq!(found(Filter { key: some("alice"), ..any() }), [0]);
    assert_eq!(found(Filter { headers: vec!["trace".into()], ..any() }), [2, 3]);
    assert_eq!(found(Filter { headers: vec!["trace=a=b".into()], ..any() }), [2]);
    assert_eq!(found(Filter { since_ms: Some(20), until_ms: Some(40), ..any() }), [0, 2]);
    assert_eq!(found(Filter { since_ms: Some(40), ..pattern("^alice$") }), [3]);
}

#[test]
fn a_text_is_found_in_the_escapes_of_json() {
    let text = |text: &str, ignore_case| Filter { text: Some(text.to_owned()), ignore_case, ..Filter::default() };
    let cities = ["München", r"M\u00fcnchen", r"M\u00FCnchen", r"M\u00dcNCHEN", r"M\u00f6nchen", "Munchen"];
    assert_eq!(matching(text("München", false), &cities), [0, 1, 2]);
    assert_eq!(matching(text("münchen", true), &cities), [0, 1, 2, 3]);
    let others = [r"\ud83d\ude00", r#"a\/b \"c\" \u003cd\u003e"#, r#"a/b "c" <d>"#, "a/b c d"];
    assert_eq!(matching(text("😀", false), &others), [0]);
    assert_eq!(matching(text(r#"a/b "c" <d>"#, false), &others), [1, 2]);
    for longest in ["/".repeat(1024), "ü".repeat(512)] {
        assert_eq!((text(&longest, false).check(), text(&longest, true).check()), (Ok(()), Ok(())));
    }
}

#[test]
fn only_literals_that_a_pattern_requires_are_its_clues() {
    let values = ["order-17", "refund-17", "-17", "größe order", "reorder ü"];
    assert_eq!(matching(pattern(r"(order|refund)-\d+"), &values), [0, 1]);
    assert_eq!(matching(pattern(r"^(refund)?-1"), &values), [1, 2]);
    assert_eq!(matching(pattern(r"\border\b"), &values), [0, 3]);
}

#[test]
fn what_cannot_be_a_filter_is_refused_with_its_cause() {
    for (filter, cause) in [
        (field("= 1"), "the name of a field is missing"),
        (field("a ="), "a value is missing"),
        (field("a b"), "an operator, && or || was expected"),
        (field("a[x]"), "brackets hold"),
        (field("a = \"ü\\ü"), "a closing quote is missing"),
        (field("a < null"), "only by = and !="),
        (field("a = 1 | b = 2"), "needs double quotes"),
        (field("a = 1 ||"), "the name of a field is missing"),
        (field(&["a"; 17].join("||")), "at most 16 conditions"),
        (typed_key("2147483648", KeyType::Int), "not a whole number of 32 bits"),
        (field(&["a"; 33].join(".")), "the limit is 32"),
        (field(&["a"; 17].join("&&")), "at most 16 conditions"),
        (pattern(&"a".repeat(1025)), "the limit is 1024"),
        (pattern("ab("), "unclosed group, at column 3"),
        (pattern("(a{1000}){1000}"), "more than 1 MiB"),
        (pattern(&format!("{}a{}", "(".repeat(40), ")".repeat(40))), "nested"),
    ] {
        let refusal = filter.check().unwrap_err();
        assert!(refusal.contains(cause), "{refusal}");
    }
}

#[test]
fn a_bomb_and_a_costly_record_are_skipped_and_named() {
    let bomb = batch(BatchBuilder::new(Compression::Zstd), &[&"a".repeat(scan::BATCH_BYTES_MAX), "a"]);
    let mut seed = 1u32;
    let mut letter = |_| {
        seed = seed.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        if seed >> 31 == 0 { 'a' } else { 'b' }
    };
    let noise: String = (0..200_000).map(&mut letter).collect();
    let found = format!("a{}c", "b".repeat(200));
    let bytes = [bomb, at(2, batch(BatchBuilder::default(), &[&(noise + "c"), &found]))].concat();
    let scanned = scan(query(pattern("a[ab]{200}[cd]")), &bytes);
    assert_eq!(offsets(&scanned), [3]);
    assert_eq!(
        scanned.skipped.iter().map(|skipped| skipped.describe("t/0")).collect::<Vec<_>>(),
        [
            "t/0: offsets 0 to 1 were skipped, because the batch decompresses to more than 32 MiB",
            "t/0: offset 2 was skipped, because the conditions would take too long on such a record",
        ]
    );
    let nested = format!("{}{}1{}", "[".repeat(31), "1,".repeat(1 << 20), "]".repeat(31));
    let costly = query(field(&format!("{} > 1", "[*]".repeat(31))));
    assert_eq!(scan(costly, &batch(BatchBuilder::default(), &[&nested])).skipped.len(), 1);
}

#[test]
fn a_scan_stops_at_each_of_its_bounds_and_says_where() {
    let large = "x".repeat(200 << 10);
    let bytes =
        [batch(BatchBuilder::default(), &["a", "b", "a"]), at(10, batch(BatchBuilder::default(), &[&*large; 3]))];
    let (bytes, all) = (bytes.concat(), || query(Filter::default()));
    let ends = |query| {
        let scanned = scan(query, &bytes);
        (offsets(&scanned), scanned.next_offset)
    };
    assert_eq!(ends(ScanRecords { start_offset: 1, matches_max: 1, ..all() }), (vec![1], 2));
    assert_eq!(ends(ScanRecords { end_offset: 2, ..all() }), (vec![0, 1], 2));
    assert_eq!(ends(ScanRecords { start_offset: 3, end_offset: 7, ..all() }), (vec![], 7));
    assert_eq!(ends(ScanRecords { start_offset: 3, ..all() }), (vec![10, 11], 12));
    let cut = scan(ScanRecords { start_offset: 12, payload_bytes_max: Some(2), ..all() }, &bytes);
    assert_eq!(cut.records[0].value, Some(Payload { bytes: b"xx".to_vec(), size_bytes: large.len() }));

    let huge = batch(BatchBuilder::new(Compression::Zstd), &["a", &"a".repeat(2 << 20)]);
    let mut of_broker = Scan::new(all()).unwrap().without_large_matches();
    of_broker.search(&huge, &mut Decompressor::new(), &|| false);
    let stopped = of_broker.into_result();
    assert_eq!((offsets(&stopped), stopped.next_offset, stopped.needs_fetch), (vec![0], 1, true));

    let mut late = Scan::new(query(pattern("[bc]"))).unwrap();
    assert!(!late.search(&bytes, &mut Decompressor::new(), &|| true));
    assert_eq!(late.next_offset(), 1);
}

#[test]
fn a_broker_leaves_a_large_compressed_batch_to_a_client_that_wants_whole_records() {
    let large = |compression| {
        let mut bytes = batch(BatchBuilder::new(compression), &["a"]);
        // Nothing may read this padding, which makes the batch large and damaged.
        bytes.resize(5 << 20, 0xff);
        let length = bytes.len() as i32 - 12;
        bytes[8..12].copy_from_slice(&length.to_be_bytes());
        bytes
    };
    let needs_fetch = |compression, payload_bytes_max| {
        let query = ScanRecords { payload_bytes_max, ..query(Filter::default()) };
        let mut scan = Scan::new(query).unwrap().without_large_matches();
        scan.search(&large(compression), &mut Decompressor::new(), &|| false);
        scan.into_result().needs_fetch
    };
    assert!(needs_fetch(Compression::Zstd, None));
    assert!(!needs_fetch(Compression::Zstd, Some(10)) && !needs_fetch(Compression::None, None));
    assert!(!scan(query(Filter::default()), &large(Compression::Zstd)).needs_fetch, "the client searches it");
}

#[test]
fn aborted_records_and_markers_are_found_only_on_request() {
    use Transaction::*;
    let data =
        |id| batch(BatchBuilder::default().with_producer(ProducerId(id), ProducerEpoch(0), Sequence(0), true), &["v"]);
    let marker = |id, committed| {
        let marker = EndTxnMarker { committed, coordinator_epoch: 0 };
        record::builder::end_txn_marker(Timestamp(0), ProducerId(id), ProducerEpoch(0), marker)
    };
    let log = [
        data(1),
        data(2),
        marker(1, false),
        data(1),
        marker(1, true),
        marker(2, true),
        data(1),
        marker(1, false),
        data(3),
    ];
    let bytes: Vec<u8> = (0..).zip(log).flat_map(|(offset, batch)| at(offset, batch)).collect();
    let states = |uncommitted, filter| {
        let mut scan = Scan::new(ScanRecords { uncommitted, ..query(filter) }).unwrap();
        scan.set_transactions(8, [(ProducerId(1), Offset(0)), (ProducerId(1), Offset(6))].into_iter().collect());
        scan.search(&bytes, &mut Decompressor::new(), &|| false);
        scan.into_result().records.iter().map(|record| record.transaction.unwrap()).collect::<Vec<_>>()
    };
    assert_eq!(states(false, Filter::default()), [Committed, Committed]);
    assert_eq!(
        states(true, Filter::default()),
        [Aborted, Committed, AbortMarker, Committed, CommitMarker, CommitMarker, Aborted, AbortMarker, Pending]
    );
    assert_eq!(states(true, pattern("")), [Aborted, Committed, Committed, Aborted, Pending]);
}

const CITY: &str =
    r#"{"type":"record","name":"City","fields":[{"name":"name","type":"string"},{"name":"n","type":"long"}]}"#;

/// The id 1 is a record, 2 a string, and 3 an array of nulls. The registry cannot tell about 8, and may not be asked for 9.
fn registry(id: SchemaId) -> SchemaLookup {
    let text = match id {
        SchemaId::Number(1 | 0x7f01_0101) | SchemaId::Guid(_) => CITY,
        SchemaId::Number(2) => r#""string""#,
        SchemaId::Number(3) => r#"{"type":"array","items":"null"}"#,
        SchemaId::Number(8) => return SchemaLookup::Unavailable("It has no leader.".to_owned()),
        SchemaId::Number(9) => return SchemaLookup::NoRegistry("It is off.".to_owned()),
        SchemaId::Number(_) => return SchemaLookup::Unknown,
    };
    SchemaLookup::Found(Schema::parse(Format::Avro, text, &[], Validation::Strict).unwrap().into())
}

fn city(name: &str, n: i64) -> Vec<u8> {
    let (schema, mut payload) = (Schema::parse(Format::Avro, CITY, &[], Validation::Strict).unwrap(), Vec::new());
    schema.encode(&format!(r#"{{"name":"{name}","n":{n}}}"#), &EncodeOptions::default(), &mut payload).unwrap();
    payload
}

fn with_id(id: i32, payload: &[u8]) -> Vec<u8> {
    [&SchemaId::prefix(id)[..], payload].concat()
}

/// Also returns the number of lookups.
fn decoding(mut scan: Scan, bytes: &[u8]) -> (Scanned, usize) {
    let mut lookups = 0;
    loop {
        scan.search(bytes, &mut Decompressor::new(), &|| false);
        let Some((_, id)) = scan.wanted_schema() else { return (scan.into_result(), lookups) };
        let is_large = |id| matches!(id, SchemaId::Number(100..0x7f00_0000));
        scan.learn(registry(id), is_large(id).then(|| Box::new(is_large) as SharedBy));
        lookups += 1;
    }
}

fn text(text: &str) -> Filter {
    Filter { text: Some(text.to_owned()), ..Filter::default() }
}

#[test]
fn records_with_a_schema_are_tested_as_json_and_as_bytes() {
    let (mut builder, time, oslo) = (BatchBuilder::default(), Timestamp(0), city("Oslo", 1_234_567));
    builder.append(time, Some(&with_id(2, b"\x04UA")), Some(&with_id(1, &oslo)));
    builder.append_with_headers(time, Some(b"UA"), Some(&oslo), &[(b"__value_schema_id", Some(&[1; 17]))]);
    builder.append(time, None, Some(br#"{"n":1234567}"#));
    builder.append(time, None, Some(&with_id(1, b"\x7fOslo")));
    for id in [7, 8, 9] {
        builder.append(time, None, Some(&with_id(id, &oslo)));
    }
    builder.append(time, None, Some(b"Oslo"));
    // These few bytes are an array of 8 million nulls.
    builder.append(time, None, Some(&with_id(3, b"\x80\xc8\xd0\x07\0")));
    let bytes = builder.build();
    let outcome = |filter| {
        let (scanned, _) = decoding(Scan::new(query(filter)).unwrap(), &bytes);
        assert_eq!((scanned.next_offset, scanned.scanned_bytes), (9, bytes.len() as u64));
        let skipped: Vec<i64> = scanned.skipped.iter().flat_map(|it| it.start_offset..it.end_offset).collect();
        (offsets(&scanned), skipped, scanned.undecoded.records)
    };
    assert_eq!(outcome(field("n = 1234567")), (vec![0, 1, 2], vec![5], 5));
    assert_eq!(outcome(text("1234567")), (vec![0, 1, 2], vec![5], 4));
    assert_eq!(outcome(pattern(r#""name":"Os"#)), (vec![0, 1], vec![5], 4));
    assert_eq!(outcome(text("Oslo")), (vec![0, 1, 3, 4, 5, 6, 7], vec![], 1));
    assert_eq!(outcome(Filter { key: Some("UA".to_owned()), ..Filter::default() }), (vec![0, 1], vec![], 0));
    assert_eq!(outcome(Filter { key: Some("UA".to_owned()), ..field("name = Rome") }), (vec![], vec![], 0));
    let (found, _) = decoding(Scan::new(query(field("name"))).unwrap(), &bytes);
    assert_eq!(found.records[0].value.as_ref().unwrap().bytes, with_id(1, &oslo));
}

#[test]
fn keys_that_are_numbers_need_few_lookups() {
    let mut builder = BatchBuilder::default();
    for index in 0..1000_i64 {
        builder.append(Timestamp(0), Some(&((index * 1000) << 24).to_be_bytes()), Some(b"{}"));
    }
    let bytes = builder.build();
    let lookups = |filter| {
        let (scanned, lookups) = decoding(Scan::new(query(filter)).unwrap(), &bytes);
        assert_eq!((scanned.next_offset, scanned.undecoded.records), (1000, 0));
        lookups
    };
    assert_eq!([text("x"), field("x"), typed_key("7", KeyType::Long)].map(lookups), [1, 0, 0]);
}

#[test]
fn a_scan_ends_once_its_schemas_take_too_much_memory() {
    let dense = format!(r#"{{"type":"int","x":[{}0]}}"#, "0,".repeat(32_000));
    let schema = std::sync::Arc::new(Schema::parse(Format::Avro, &dense, &[], Validation::Lenient).unwrap());
    let mut builder = BatchBuilder::default();
    for id in 1..20 {
        builder.append(Timestamp(0), None, Some(&with_id(id, &[2])));
    }
    let (bytes, mut scan) = (builder.build(), Scan::new(query(text("x"))).unwrap());
    loop {
        scan.search(&bytes, &mut Decompressor::new(), &|| false);
        let Some(_) = scan.wanted_schema() else { break };
        scan.learn(SchemaLookup::Found(schema.clone()), None);
    }
    assert!((3..=4).contains(&scan.next_offset()), "{}", scan.next_offset());
}

#[test]
fn clues_never_change_a_result() {
    let mut seed = 1u64;
    let mut draw = |count: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (seed >> 33) as usize % count
    };
    let mut data = vec![b"".to_vec(), b"Oslo".to_vec(), with_id(2, b"\x04UA"), 7_i64.to_be_bytes().to_vec()];
    for (name, n) in [("Oslo", 1_234_567), ("M\\u00fcnchen", 7), (&*"long".repeat(40), 7)] {
        let (json, payload) = (format!(r#"{{"name":"{name}","n":{n}}}"#), city(name, n));
        data.extend([1, 7, 8, 9, 0x7f01_0101].map(|id| with_id(id, &payload)));
        data.extend([payload, json.clone().into(), format!(" {json}").into()]);
    }
    let conditions = ["name = Oslo", "name ~ ünch", "n = 1234567", "n < 8", "name", "[0]", "x"];
    let mut matches = 0;
    for _ in 0..2000 {
        let (mut bytes, mut offset) = (Vec::new(), 0);
        for _ in 0..4 {
            let (mut builder, count) = (BatchBuilder::default(), 1 + draw(2));
            for _ in 0..count {
                let [key, value] = [4, 1].map(|odds| data.get(draw(odds * data.len() + 1)).map(|it| &it[..]));
                let name = ["__key_schema_id", "__value_schema_id", "trace"][draw(3)];
                let headers = [(name.as_bytes(), Some(&[1; 17][..]))];
                let timestamp = Timestamp(draw(100_000) as i64);
                builder.append_with_headers(timestamp, key, value, &headers[..usize::from(draw(4) == 0)]);
            }
            bytes.extend(at(offset, builder.build()));
            offset += count as i64;
        }
        let mut expression = conditions[draw(conditions.len())].to_owned();
        for _ in 0..draw(3) {
            expression += ["&&", "||"][draw(2)];
            expression += conditions[draw(conditions.len())];
        }
        let filter = match draw(8) {
            0 => text(["1234567", "Oslo", "\"n\":7"][draw(3)]),
            1 => pattern("name.:.O"),
            2 => Filter { key: Some("UA".to_owned()), ..Filter::default() },
            3 => Filter { headers: vec!["trace".to_owned()], ..field(&expression) },
            4 => Filter { fields: vec![expression], ..typed_key("7", KeyType::Long) },
            _ => field(&expression),
        };
        let [with, without] = [true, false].map(|has_clues| {
            let mut scan = Scan::new(query(filter.clone())).unwrap();
            scan.has_shortcuts = has_clues;
            let (scanned, _) = decoding(scan, &bytes);
            (scanned.records, scanned.skipped, scanned.undecoded)
        });
        assert_eq!(with, without, "{filter:?} on {bytes:?}");
        matches += with.0.len();
    }
    assert!(matches > 1000, "{matches}");
}
