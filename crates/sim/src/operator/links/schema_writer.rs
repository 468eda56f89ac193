//! Registers schemas. An id never stands for two of them, even if a failover has lost the first.
use std::ops::Range;

use private_api::registry::CallRegistry;
use serde_json::{Value, json};

use super::applications::{Application, Context};
use super::history::Survival;
use super::site_client::SiteClient;
use crate::operator::tiering::workloads::Attempt;

pub struct SchemaWriter;

impl Application for SchemaWriter {
    fn pause_ms(&self) -> Range<u64> {
        300..2_000
    }

    fn step<'a>(&'a mut self, context: &'a mut Context) -> Attempt<'a> {
        Box::pin(async move {
            let Context { client, history, event_log } = context;
            let schema = history.next_id();
            let body = json!({ "schema": text_of(schema) }).to_string();
            let response = call(client, "POST", format!("/subjects/subject-{schema}/versions"), body).await?;
            let id = response["id"].as_i64().expect("a registration has an id");

            event_log.count("schemas registered", 1);
            let survival = if history.is_lost(client.site) { Survival::MayBeLost } else { Survival::Acknowledged };
            if let Some((earlier, _)) = history.state().schemas.insert(id, (schema, survival)) {
                let details = format!("{:?} has given schema {schema} the id {id} of schema {earlier}", client.site);
                history.fail("an id stands for two schemas", details);
            }
            Ok(())
        })
    }
}

/// Checks that a cluster serves this schema under its id.
pub async fn check_schema(client: &mut SiteClient, id: i64, schema: u64) -> Result<(), String> {
    let response = call(client, "GET", format!("/schemas/ids/{id}"), String::new()).await?;
    match response["schema"] == text_of(schema) {
        true => Ok(()),
        false => Err(format!("the id {id} of schema {schema} stands for {response}")),
    }
}

fn text_of(schema: u64) -> String {
    format!(r#"{{"type":"record","name":"Item{schema}","fields":[]}}"#)
}

async fn call(client: &mut SiteClient, method: &str, target: String, body: String) -> Result<Value, String> {
    let query = CallRegistry { method: method.to_owned(), target, body };
    let broker = client.client.any_broker();
    let response = client.query(broker, &query).await?;
    match response.status {
        200 => Ok(serde_json::from_str(&response.body).expect("JSON")),
        status => Err(format!("{method} {} gets {status}: {}", query.target, response.body)),
    }
}
