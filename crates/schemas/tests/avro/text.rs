//! Parsing and printing.
use schemas::TextStyle::{Canonical, Normalized, Resolved};
use schemas::Validation::{Lenient, Strict};
use schemas::{DEPTH_MAX, Schema};

use super::{assert_fails, json, parse, record, schema};

#[test]
fn a_file_as_people_save_it_is_printed_as_java_prints_it() {
    let file = "\u{feff}// Flights.\r\n{'aliases':['Old','x.Older'],'owner':1.50,'name':'a.Flight','type':'record',\r\n
        'fields':[ /* Two. */ {'z':1e7,'aliases':['b'],'order':'IGNORE','default':'2','type':{'type':'double'},'name':'a'},
        {'name':'next','type':['null','a.Flight'],'order':'ascending'}], 'doc':'é'}\r\n";
    let printed = "{'type':'record','name':'Flight','namespace':'a','doc':'é','fields':[{'name':'a','type':'double',\
        'default':2.0,'order':'ignore','aliases':['b'],'z':1.0E7},{'name':'next','type':['null','Flight']}],\
        'owner':1.5,'aliases':['Old','x.Older']}";
    assert_eq!(schema(file).text(Canonical), json(printed));
    assert_eq!(schema(file).name().as_deref(), Some("a.Flight"));
    assert_eq!(schema("['null','int']").name(), None);
}

#[test]
fn normalizing_sorts_properties_and_aliases_and_converts_defaults() {
    let text = "{'type':'record','name':'R','doc':'','z':{'b':1,'a':2},'y':0,'aliases':['B','A'],'fields':[
        {'name':'a','type':['double','null'],'default':1,'aliases':['d','c']},
        {'name':'b','type':{'type':'bytes','scale':2,'a':0,'precision':4,'logicalType':'decimal'}}]}";
    let normalized = "{'type':'record','name':'R','fields':[{'name':'a','type':['double','null'],'default':1.0,\
        'aliases':['c','d']},{'name':'b','type':{'type':'bytes','logicalType':'decimal','precision':4,'scale':2,'a':0}}],\
        'y':0,'z':{'a':2,'b':1},'aliases':['A','B']}";
    assert_eq!(schema(text).text(Normalized), json(normalized));
    assert_eq!(schema(normalized).text(Normalized), json(normalized));
}

#[test]
fn referenced_types_are_printed_by_name_unless_they_are_resolved() {
    let id = "{'type':'fixed','name':'Id','namespace':'a','size':2}";
    let user = record("User", &["id 'a.Id'"]);
    let written_out = record("User", &[&format!("id {id}")]);
    for (text, canonical, resolved) in [
        ("'User'", "'User'", written_out.clone()),
        ("{'type':'User'}", "'User'", written_out.clone()),
        ("['User','a.Id']", "['User','a.Id']", format!("[{written_out},'a.Id']")),
        (&format!("['null',{id}]"), "['null','a.Id']", format!("['null',{id}]")),
    ] {
        let schema = parse(text, &[id, &user], Strict).unwrap();
        assert_eq!((schema.text(Canonical), schema.text(Resolved)), (json(canonical), json(&resolved)));
    }
    assert_fails(
        parse("'User'", &[&user], Strict),
        "schema other is invalid: in the field User.id, the type a.Id is unknown",
    );
    assert_fails(parse(&id.replace('2', "3"), &[id], Lenient), "a.Id has two different definitions");
}

#[test]
fn a_type_may_be_used_before_its_definition() {
    let text = record("R", &["a 'F'", "b {'type':'fixed','name':'F','size':1}"]);
    assert_eq!(schema(&text).text(Canonical), json(&record("R", &["a {'type':'fixed','name':'F','size':1}", "b 'F'"])));
}

#[test]
fn only_new_schemas_need_valid_names_and_defaults() {
    for (text, words) in [
        (record("a-b.R", &[]), "\"a-b\" is not a valid name"),
        (record("R", &["1a 'int'"]), "in the field R.1a, \"1a\" is not a valid name"),
        (record("R", &["a 'int','default':2147483648"]), "the default of the field R.a is 2147483648"),
        (record("R", &["a ['int','string'],'default':null"]), "the default of the field R.a is null"),
        (record("R", &["a 'R','default':{}"]), "the default of the field R.a"),
        (record("R", &["a 'int','order':'up'"]), "\"order\" must be"),
        ("{'type':'enum','name':'E','symbols':['a b']}".to_owned(), "\"a b\" is not a valid name"),
        ("{'type':'enum','name':'E','symbols':['A'],'default':'B'}".to_owned(), "not one of its symbols"),
    ] {
        assert_fails(parse(&text, &[], Strict), words);
        assert!(parse(&text, &[], Lenient).is_ok(), "{text}");
        assert!(parse("'int'", &[&text], Strict).is_ok(), "{text}");
    }
}

#[test]
fn a_refusal_says_what_is_wrong_and_where() {
    for (text, words) in [
        ("{'type':'int',}", "line 1, column 15"),
        ("7", "7 is not a type"),
        ("'http://localhost/a.avsc'", "is unknown"),
        ("{'type':'array'}", "the array has no \"items\""),
        ("{'type':'record','name':'R'}", "the record R has no list of \"fields\""),
        ("{'type':'fixed','name':'F','size':-1}", "the fixed F needs a \"size\""),
        ("{'type':'enum','name':'E','symbols':['A','A']}", "has the symbol A twice"),
        ("['int',{'type':'int','logicalType':'date'}]", "two branches of the type int"),
        (&record("R", &["a ['R','R']"]), "in the field R.a, a union has two branches of the type R"),
        (&record("R", &["a [['int']]"]), "in the field R.a, a union has a union"),
        (&record("R", &["a 'int'", "a 'int'"]), "has the field a twice"),
        (&record("R", &["a 'Int'"]), "in the field R.a, the type Int is unknown"),
        (&record("R", &[&format!("a {}", record("R", &[]))]), "two different definitions"),
        (&record("int", &[]), "the name of a primitive type"),
    ] {
        assert_fails(parse(text, &[], Lenient), words);
    }
}

#[test]
fn depth_and_size_are_bounded() {
    let nested = |depth| "{'type':'array','items':['null',".repeat(depth) + "'int'" + &"]}".repeat(depth);
    assert!(parse(&nested(DEPTH_MAX), &[], Strict).is_ok());
    assert_fails(parse(&nested(DEPTH_MAX + 1), &[], Lenient), "more than 100 levels");

    let links: Vec<String> = (0..10_000).map(|at| record(&format!("R{at}"), &[&format!("a 'R{}'", at + 1)])).collect();
    let chain = format!("[{},{}]", links.join(","), record("R10000", &[]));
    assert_fails(parse(&chain, &[], Strict), "more than 100 levels");
    assert!(parse(&chain, &[], Lenient).unwrap().text(Resolved).ends_with("\"R10000\"]"));

    let aliases: Vec<String> = (0..1_000).map(|at| format!("'A{at}'")).collect();
    let text =
        format!("{{'type':'fixed','name':'{}.F','size':1,'aliases':[{}]}}", "n".repeat(100_000), aliases.join(","));
    assert_fails(parse(&text, &[], Strict), "the full names have more than");
}

#[test]
fn a_schema_can_be_shared_between_threads() {
    let schema: std::sync::Arc<Schema> = schema("'int'").into();
    assert_eq!(std::thread::spawn(move || schema.text(Canonical)).join().unwrap(), "\"int\"");
}
