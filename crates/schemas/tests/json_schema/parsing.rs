//! Printing, references, and the schemas that are refused.
use std::io::ErrorKind;
use std::net::TcpListener;

use schemas::{Policy, TextStyle, Validation};

use super::{DRAFT_4, DRAFT_2019, DRAFT_2020, chain, encode, nested, parse, schema};

fn refusal(text: &str) -> String {
    parse(text, &[], Validation::Strict).err().unwrap_or_else(|| panic!("{text} was accepted"))
}

#[test]
fn the_text_is_compact_and_normalizing_sorts_its_keys() {
    let parsed = schema("\u{feff}{ 'title': 'T',\r\n 'properties': {'b': true, 'a': {}}, 'enum': [2, 1.50] }");
    assert_eq!(parsed.text(TextStyle::Canonical), r#"{"title":"T","properties":{"b":true,"a":{}},"enum":[2,1.50]}"#);
    assert_eq!(parsed.text(TextStyle::Normalized), r#"{"enum":[2,1.50],"properties":{"a":{},"b":true},"title":"T"}"#);
    assert_eq!(parsed.name().as_deref(), Some("T"));
}

#[test]
fn numbers_are_printed_as_by_java() {
    let parsed = schema("{'x':[1e3,12.5e-1,0.000001,0.00000012,-0,-0.0,100,-12345678901234567890.10,1e400]}");
    let expected = r#"{"x":[1E+3,1.25,0.000001,1.2E-7,0,0.0,100,-12345678901234567890.10,1E+400]}"#;
    assert_eq!(parsed.text(TextStyle::Canonical), expected);
}

#[test]
fn only_a_new_schema_has_to_match_its_metaschema() {
    for (text, expected) in [
        ("{'properties':{'a':{'type':'text'}}}", "at #/properties/a has an invalid keyword type"),
        ("{'properties':{'a':1}}", "invalid keyword properties/a"),
        ("{'patternProperties':{'a':1}}", "at #/patternProperties/a must be an object"),
        ("{'maximum':1,'exclusiveMaximum':true}", "invalid keyword exclusiveMaximum"),
        (&format!("{{{DRAFT_4},'maximum':1,'exclusiveMaximum':1}}"), "draft-04"),
        (&format!("{{{DRAFT_2020},'items':[{{}}]}}"), "invalid keyword items"),
        ("{'$ref':'#/definitions/missing'}", "refers to \"#/definitions/missing\""),
        ("{'$ref':'#'}", "cycle"),
        ("{'definitions':{'a':{'anyOf':[{'$ref':'#/definitions/a'}]}}}", "at #/definitions/a leads to a cycle"),
        (&chain("NEXT", "{}", 5_000), "chain of more than 100"),
        (&nested("{'items':", "{}", "}", 101), "nested too deeply"),
    ] {
        assert!(refusal(text).contains(expected), "{expected}: {}", refusal(text));
        let stored = parse(text, &[], Validation::Lenient).unwrap();
        assert_eq!(stored.check_reads(&stored, Policy::Strict), [], "{expected}");
    }
    for text in ["", "[]", "'string'", "{'a':}", &"[".repeat(100_000)] {
        assert!(parse(text, &[], Validation::Lenient).is_err());
    }
}

#[test]
fn the_deepest_schemas_fit_the_stack() {
    for draft in [DRAFT_4, DRAFT_2019, DRAFT_2020] {
        let deep = schema(&format!("{{{draft},'not':{}}}", nested("{'allOf':[", "{'type':'null'}", "]}", 99)));
        assert_eq!(deep.check_reads(&deep, Policy::Strict), []);
        assert!(encode(&deep, "1").unwrap_err().contains("too deep to validate"));
    }
    let deep = schema(&format!("{{'enum':[1,{}]}}", nested("[", "", "]", 398)));
    assert_eq!(deep.check_reads(&deep, Policy::Strict), []);
    assert!(encode(&deep, "2").is_err() && deep.text(TextStyle::Normalized).len() > 800);
}

#[test]
fn a_url_or_a_file_is_refused_and_never_read() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let file = format!("{}/json-schema-{}.json", env!("CARGO_TARGET_TMPDIR"), std::process::id());
    std::fs::write(&file, "{}").unwrap();
    for url in [format!("http://{}/a.json", listener.local_addr().unwrap()), format!("file://{file}"), file.clone()] {
        for keyword in ["$ref", "$schema"] {
            assert!(refusal(&format!("{{'items':{{'{keyword}':'{url}'}}}}")).contains(&url));
        }
        let stored = parse(&format!("{{'$ref':'{url}'}}"), &[], Validation::Lenient).unwrap();
        assert!(encode(&stored, "1").unwrap_err().contains(&url));
    }
    std::fs::remove_file(file).unwrap();
    assert_eq!(listener.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
}

#[test]
fn references_are_found_by_name_id_anchor_and_pointer() {
    let references = [
        ("lib/int.json", "{'type':'integer'}"),
        ("lib/all.json", "{'definitions':{'a':{'$ref':'int.json'}}}"),
        ("https://example.test/x/b.json", "{'$id':'urn:b','type':'integer'}"),
    ];
    for keywords in [
        "'$ref':'lib/int.json'",
        "'$ref':'./lib/all.json#/definitions/a'",
        "'$id':'urn:a','allOf':[{'$ref':'lib/int.json#'}]",
        "'$id':'https://example.test/x/y/a.json','allOf':[{'$ref':'../b.json'}]",
        "'$id':'https://example.test/a.json','allOf':[{'$ref':'https://example.test/lib/int.json'}]",
        "'$ref':'urn:b'",
        "'$ref':'#a','definitions':{'x':{'$id':'#a','type':'integer'}}",
        "'$ref':'#/other/a~1b%20<c>/0','other':{'a/b <c>':[{'type':'integer'}]}",
        "'type':'integer','allOf':[{'$ref':'http://json-schema.org/draft-07/schema#/definitions/nonNegativeInteger'}]",
        &format!("{DRAFT_2019},'$ref':'#a','$defs':{{'x':{{'$anchor':'a','type':'integer'}}}}"),
    ] {
        let parsed = parse(&format!("{{{keywords}}}"), &references, Validation::Strict).unwrap();
        assert!(encode(&parsed, "1").is_ok() && encode(&parsed, "'a'").is_err(), "{keywords}");
    }
}

#[test]
fn a_dynamic_reference_leads_to_the_extending_schema() {
    let tree = format!("{{{DRAFT_2020},'$dynamicAnchor':'n','items':{{'$dynamicRef':'#n'}}}}");
    let text = format!("{{{DRAFT_2020},'$dynamicAnchor':'n','$ref':'tree','maxItems':1}}");
    let parsed = parse(&text, &[("tree", &tree)], Validation::Strict).unwrap();
    assert!(encode(&parsed, "[[1]]").is_ok() && encode(&parsed, "[[1,2]]").is_err());
}
