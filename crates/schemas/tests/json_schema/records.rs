//! Decoding, and encoding with validation.
use schemas::{JsonStyle, Schema};

use super::{DRAFT_4, DRAFT_2020, chain, encode, nested, schema};

fn decode(payload: &[u8], bytes_max: usize) -> Result<String, String> {
    let mut json = b">".to_vec();
    schema("false").decode(payload, JsonStyle::Plain, bytes_max, &mut json).map_err(|error| error.0)?;
    Ok(String::from_utf8(json).unwrap())
}

#[test]
fn decoding_keeps_digits_and_does_not_validate() {
    let (payload, compact) = (b" {\"a \\\" \\\\\" :\r\n[1.50, 1e400]}\n", r#">{"a \" \\":[1.50,1e400]}"#);
    assert_eq!(decode(payload, compact.len()).unwrap(), compact);
    assert!(decode(payload, compact.len() - 1).unwrap_err().contains("bytes as JSON"));
    for payload in [&b""[..], b"{", b"1 2", b"\"\xff\"", b"[1,]", b"\"a"] {
        assert!(decode(payload, 100).unwrap_err().starts_with("The record is not JSON"));
    }
    assert!(decode(nested("[", "", "]", 100).as_bytes(), usize::MAX).is_ok());
    assert!(decode(nested("[", "", "]", 100_000).as_bytes(), usize::MAX).unwrap_err().contains("100 levels"));
}

#[test]
fn encoding_keeps_digits_and_names_the_wrong_field() {
    let item = "{'anyOf':[{'type':'null'},{'type':'object','properties':{'n':{'type':'number'}},'required':['n']}]}";
    let order = schema(&format!("{{'properties':{{'a':{{'items':{item}}}}}}}"));
    assert_eq!(encode(&order, "{'z': 1.50, 'a': [{'n': 1e400}]}").unwrap(), "{'z':1.50,'a':[{'n':1e400}]}");
    assert_eq!(encode(&order, "{'a':[1],'a':[]}").unwrap(), "{'a':[]}");
    let expected = "The field /a/1/n does not match the schema: want number, but got string.";
    assert_eq!(encode(&order, "{'a':[null,{'n':'1'}]}").unwrap_err(), expected);
    assert!(encode(&order, "{'a':[{}]}").unwrap_err().contains("missing properties 'n'"));
    assert!(encode(&order, "{").unwrap_err().contains("line 1, column 2"));
}

#[test]
fn each_draft_keeps_its_meaning_and_a_skipped_pattern_refuses_nothing() {
    for (keywords, valid, invalid) in [
        (&*format!("{DRAFT_4},'maximum':5,'exclusiveMaximum':true"), "4", "5"),
        ("'items':[{'type':'null'}],'additionalItems':false", "[null]", "[null,1]"),
        ("'items':{'type':'null'},'additionalItems':false", "[null,null]", "[1]"),
        (&format!("{DRAFT_2020},'prefixItems':[{{}}],'items':false"), "[1]", "[1,2]"),
        (
            &format!("{DRAFT_2020},'allOf':[{{'properties':{{'a':{{}}}}}}],'unevaluatedProperties':false"),
            "{'a':1}",
            "{'b':1}",
        ),
        ("'$ref':'#/definitions/a','maximum':1,'definitions':{'a':{'minimum':0}}", "2", "-1"),
        (&format!("{DRAFT_2020},'$ref':'#/$defs/a','maximum':1,'$defs':{{'a':{{}}}}"), "1", "2"),
        ("'dependencies':{'a':['b'],'b':{'required':['c']}}", "{'a':1,'b':1,'c':1}", "{'a':1,'b':1}"),
        ("'if':{'type':'string'},'then':{'format':'date'}", "'2024-02-29'", "'2023-02-29'"),
        ("'items':{'multipleOf':0.01}", "[19.99,0.07,0,3]", "[19.999]"),
        (r"'pattern':'^\\w{1,255}$'", "'a_1'", "'é'"),
        ("'pattern':'^(?!a)','maxLength':1", "'a'", "'bb'"),
        ("'type':'string','not':{'pattern':'^(?=a)'}", "'b'", "1"),
        ("'oneOf':[{'type':'string','pattern':'^(?=a)'},{'type':'string','pattern':'^(?!a)'}]", "'a'", "1"),
        ("'patternProperties':{'^(?!a)':{},'^c':false},'additionalProperties':false", "{'b':1}", "{'c':1}"),
    ] {
        let parsed = schema(&format!("{{{keywords}}}"));
        assert_eq!(encode(&parsed, valid).as_deref(), Ok(valid), "{keywords}");
        assert!(encode(&parsed, invalid).unwrap_err().contains("does not match"), "{keywords}");
    }
}

#[test]
fn validation_is_bounded_in_time() {
    let doubling = schema(&chain("{'anyOf':[NEXT,NEXT]}", "false", 45));
    assert!(encode(&doubling, "1").unwrap_err().contains("too many steps"));
    let patterns: Vec<String> = (0..100).map(|index| format!("{{'pattern':'(a{{1000}}){{1000}}{index}'}}")).collect();
    let patterns = schema(&format!("{{'allOf':[{}]}}", patterns.join(",")));
    assert!(encode(&patterns, "1").unwrap_err().contains("patterns are too large"));
    let long_name =
        schema(&format!("{{'properties':{{'{}':{{'items':[{}true]}}}}}}", "a".repeat(900_000), "true,".repeat(2_000)));
    assert!(encode(&long_name, "1").is_ok());
    let wide = schema(&format!("{{'items':[{}true]}}", "true,".repeat(10_000)));
    assert!(encode(&wide, "1").unwrap_err().contains("more than 10000 subschemas"));
}

#[test]
fn the_deepest_validation_leaves_a_quarter_of_the_stack() {
    let validate = || {
        let record = |levels| nested("{'a':", "1", "}", levels);
        let list = schema("{'type':'object','properties':{'a':{'$ref':'#'}}}");
        assert!(encode(&list, &record(60)).unwrap_err().contains("want object"));
        assert!(encode(&list, &record(61)).unwrap_err().contains("too deep"));
        let arrays = schema("{'type':'array','items':{'$ref':'#'}}");
        assert!(encode(&arrays, &nested("[", "1", "]", 60)).unwrap_err().contains("want array"));
        assert!(encode(&list, &record(101)).unwrap_err().contains("100 levels"));
        for text in [
            "{'anyOf':[{'properties':{'a':{'$ref':'#'}}}]}",
            "{'dependencies':{'a':{'additionalProperties':{'$ref':'#'}}}}",
        ] {
            assert!(encode(&schema(text), &record(35)).is_ok());
            assert!(encode(&schema(text), &record(37)).unwrap_err().contains("too deep"));
        }
    };
    std::thread::Builder::new().stack_size(3 << 19).spawn(validate).unwrap().join().unwrap();
}

#[test]
fn threads_share_a_schema() {
    let shared: std::sync::Arc<Schema> = schema("{'type':'null'}").into();
    assert!(std::thread::spawn(move || encode(&shared, "1")).join().unwrap().is_err());
}
