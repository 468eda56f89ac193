//! Fuzzes schemas and records. Nothing may panic, a printed schema reads its original, and an encoded record decodes.
use schemas::{JsonStyle, Policy, TextStyle, Validation};

use super::{encode, parse, schema};
use crate::mutate;

/// Few mutated texts are JSON, so the bytes also serve as choices among these. `@` is a subschema.
const KEYWORDS: &str = "'type':'integer' 'type':['null','object'] 'type':[] 'enum':[1,'a'] 'const':{} 'not':@ \
    'anyOf':[@,@] 'oneOf':[@,@] 'allOf':[@] 'allOf':[] 'if':@,'then':@ 'items':@ 'items':[@] 'prefixItems':[@] \
    'additionalItems':@ 'contains':@ 'properties':{'a':@} 'additionalProperties':@ 'unevaluatedProperties':@ \
    'patternProperties':{'(?=a)':@,'^a':@} 'propertyNames':@ 'dependencies':{'a':@} 'required':['a'] '$ref':'#' \
    '$ref':'#/properties' '$ref':'#/items' '$id':'a' '$dynamicRef':'#' 'multipleOf':0.1 'multipleOf':0 \
    'maximum':1e99999999999999999999 'exclusiveMaximum':true '$schema':'https://json-schema.org/draft/2020-12/schema'";

fn generate(choices: &mut dyn Iterator<Item = &u8>, depth: usize) -> String {
    let keywords: Vec<&str> = KEYWORDS.split(' ').collect();
    let mut members = Vec::new();
    while let Some(choice) = choices.next().filter(|choice| depth < 4 && members.len() < 3 && **choice % 5 > 0) {
        let mut member = keywords[usize::from(*choice) % keywords.len()].to_owned();
        while member.contains('@') {
            member = member.replacen('@', &generate(choices, depth + 1), 1);
        }
        members.push(member);
    }
    format!("{{{}}}", members.join(","))
}

#[test]
fn mutated_schemas_and_records_cause_no_panic() {
    let mut previous = schema("{}");
    mutate::run(
        "json-schema",
        |_| {},
        |bytes| {
            let _ = previous.decode(bytes, JsonStyle::Plain, 1_000, &mut Vec::new());
            let text = String::from_utf8_lossy(bytes).into_owned();
            let start = bytes.iter().map(|byte| usize::from(*byte)).sum::<usize>() % bytes.len().max(1);
            for text in [generate(&mut bytes[start..].iter(), 0), text] {
                let _ = parse(&text, &[], Validation::Strict);
                let Ok(parsed) = parse(&text, &[], Validation::Lenient) else { continue };
                let printed = parse(&parsed.text(TextStyle::Normalized), &[], Validation::Lenient).unwrap();
                let findings = printed.check_reads(&parsed, Policy::Strict);
                assert!(findings.is_empty() || text.contains("$ref"), "{text}: {findings:?}");
                parsed.check_reads(&previous, Policy::Strict);
                for record in ["1.5", "[{'a':null},'a']", "{'a':{'a':[1]},'b':2}", &text] {
                    if let Ok(payload) = encode(&parsed, record) {
                        let payload = payload.replace('\'', "\"");
                        parsed.decode(payload.as_bytes(), JsonStyle::Plain, usize::MAX, &mut Vec::new()).unwrap();
                    }
                }
                previous = parsed;
            }
        },
    );
}
