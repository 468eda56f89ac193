//! Each rule of compatibility, with a change that breaks it and one that does not.
use schemas::{Policy, Validation};

use super::{parse, record, schema};

#[track_caller]
fn check(reader: &str, writer: &str, expected: &[&str]) {
    let found = schema(reader).check_reads(&schema(writer), Policy::Strict);
    let found: Vec<String> = found.iter().map(|it| format!("{} {}", it.rule, it.path)).collect();
    assert_eq!(found, expected, "{reader} reads {writer}");
}

#[test]
fn only_the_promotions_of_the_specification_change_a_type() {
    let types = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];
    let promotions = "int>long int>float int>double long>float long>double float>double bytes>string string>bytes";
    for (reader, writer) in types.iter().flat_map(|reader| types.map(|writer| (*reader, writer))) {
        let is_read = reader == writer || promotions.contains(&format!("{writer}>{reader}"));
        check(&format!("'{reader}'"), &format!("'{writer}'"), if is_read { &[] } else { &["TYPE_MISMATCH /"] });
    }
    let nested = |name| record("R", &[&format!("a {{'type':'map','values':{{'type':'array','items':'{name}'}}}}")]);
    check(&nested("long"), &nested("int"), &[]);
    check(&nested("int"), &nested("long"), &["TYPE_MISMATCH /fields/0/type/values/items"]);
    check("{'type':'bytes','logicalType':'decimal','precision':4,'scale':1}", "'bytes'", &[]);
}

#[test]
fn names_match_without_their_namespace_or_by_an_alias_of_the_reader() {
    check(&record("a.R", &[]), &record("b.R", &[]), &[]);
    let renamed = "{'type':'record','name':'a.S','aliases':['R'],'fields':[]}";
    check(renamed, &record("a.R", &[]), &[]);
    check(renamed, &record("b.R", &[]), &["NAME_MISMATCH /name"]);
    check(&record("a.R", &[]), renamed, &["NAME_MISMATCH /name"]);
}

#[test]
fn a_fixed_keeps_its_size() {
    let fixed = |size| format!("{{'type':'fixed','name':'F','size':{size}}}");
    check(&fixed(1), &fixed(1), &[]);
    check(&fixed(2), &fixed(1), &["FIXED_SIZE_MISMATCH /size"]);
}

#[test]
fn an_enum_needs_all_symbols_or_a_default() {
    let symbols = |rest| format!("{{'type':'enum','name':'E','symbols':{rest}}}");
    check(&symbols("['B','A']"), &symbols("['A']"), &[]);
    check(&symbols("['A']"), &symbols("['B','A']"), &["MISSING_ENUM_SYMBOLS /symbols"]);
    check(&symbols("['A'],'default':'A'"), &symbols("['B','A']"), &[]);
    let field = format!("e {}", symbols("['A'],'default':'A'"));
    check(&record("R", &[&field]), &record("R", &[]), &["TYPE_MISMATCH /fields/0/type"]);
}

#[test]
fn each_branch_of_the_writer_must_be_readable() {
    check("['null','long']", "['int','null']", &[]);
    check("['null','long']", "['int','string']", &["MISSING_UNION_BRANCH /1"]);
    check("['null','long']", "'int'", &[]);
    check("['null','long']", "'string'", &["MISSING_UNION_BRANCH /"]);
    check("'long'", "['int','long']", &[]);
    check("'long'", "['int','null']", &["TYPE_MISMATCH /1"]);
}

#[test]
fn a_new_field_needs_a_default_or_an_alias() {
    let old = record("R", &["a 'int'", "b 'int'"]);
    check(&record("R", &["b 'int'", "c 'int','default':0"]), &old, &[]);
    check(&record("R", &["b 'int'", "c 'int'"]), &old, &["READER_FIELD_MISSING_DEFAULT_VALUE /fields/1"]);
    check(&record("R", &["c 'int','aliases':['a']"]), &old, &[]);
    check(&record("R", &["b 'int','aliases':['a']"]), &old, &["AMBIGUOUS_FIELD_ALIAS /fields/0"]);
}

#[test]
fn a_finding_inside_a_union_names_the_field_at_fault() {
    let order = |fields| schema(&record("Order", &[&format!("user ['null',{}]", record("User", fields))]));
    assert_eq!(
        order(&["age 'int'"]).check_reads(&order(&[]), Policy::Strict)[0].description,
        "The reader's field user has a union with no branch that reads the writer's record User. \
         The reader's field age is not in the writer's schema, and has no default. Give the field a default."
    );
}

#[test]
fn recursive_types_are_compared() {
    let list = |name| record("List", &["next ['null','List']", &format!("value '{name}'")]);
    check(&list("long"), &list("int"), &[]);
    check(&list("int"), &list("long"), &["TYPE_MISMATCH /fields/1/type"]);
}

#[test]
fn large_schemas_are_compared_or_refused_quickly() {
    let fields: Vec<String> = (0..20).map(|at| format!("f{at} 'int'")).collect();
    let fields: Vec<&str> = fields.iter().map(String::as_str).collect();
    let union = |count, fields: &[&str]| {
        format!("[{}]", (0..count).map(|at| record(&format!("R{at}"), fields)).collect::<Vec<_>>().join(","))
    };
    check(&union(500, &fields), &union(500, &fields), &[]);
    check(&union(3_000, &[]), &union(3_000, &[]), &["TOO_COMPLEX "]);

    // Each link uses the one before it twice, so there are 2^links paths to the first.
    let chain = |links, leaf: &str| {
        let link = |at: usize| record(&format!("R{}", at + 1), &[&format!("a 'R{at}'"), &format!("b 'R{at}'")]);
        let types = format!("[{},{}]", record("R0", &[leaf]), (0..links).map(link).collect::<Vec<_>>().join(","));
        parse(&format!("'R{links}'"), &[&types], Validation::Lenient).unwrap()
    };
    assert_eq!(chain(90, "a 'int'").check_reads(&chain(90, "a 'long'"), Policy::Strict).len(), 100);
    assert_eq!(chain(5_000, "a 'int'").check_reads(&chain(5_000, "a 'int'"), Policy::Strict)[0].rule, "TOO_COMPLEX");
}
