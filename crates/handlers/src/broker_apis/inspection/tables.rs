//! Handles the queries about Iceberg tables. The state of a table needs Describe on its topic. A flush and the table's
//! metadata need Read, and a reset needs AlterConfigs too. The queries of writers need ClusterAction.
use std::sync::Arc;

use broker_services::required_acl_permissions::On;
use broker_services::table_host;
use data_plane::request_context::Call;
use data_plane::resource_descriptions::Subjects;
use private_api::tables::{
    CatalogPage, CatalogTable, CommitTablePositions, DescribeTables, FlushTable, Flushed, ListCatalogTables,
    LoadCatalogTable, PartitionEnds, ReadTableEnds, ResetTable, TablePage,
};
use protocol::{ApiKey, ErrorCode};
use table_writer::Tables;

use super::audit::audited;
use super::groups::check_is_broker;
use super::refusal::Refusal;

pub(super) async fn describe(call: &Call, query: DescribeTables) -> Result<TablePage, Refusal> {
    let image = call.broker.image();
    if let Some(topic) = &query.topic {
        call.check_as(ApiKey::ListOffsets, On::Topic(topic))?;
        image.topics.by_name(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    }
    let is_visible = |topic: &str| call.may_as(ApiKey::ListOffsets, On::Topic(topic));
    let mut page =
        call.broker.tables.as_ref().map(|tables| tables.describe(&image, &query, &is_visible)).unwrap_or_default();

    let unreadable = page.tables.iter_mut().filter(|table| !call.may_as(ApiKey::Fetch, On::Topic(&table.topic)));
    for contents in unreadable.filter_map(|table| table.contents.as_mut()) {
        (contents.columns, contents.column_count) = (Vec::new(), 0);
    }
    Ok(page)
}

pub(super) async fn flush(call: &Call, query: FlushTable) -> Result<Flushed, Refusal> {
    // A broker flushes the table of a topic that a client deletes.
    if !call.may_as(ApiKey::Fetch, On::Cluster) {
        check_read(call, &query.topic)?;
    }

    let image = call.broker.image();
    let linked = image.linked_topic_by_name(&query.topic).map(|(_, linked)| linked);
    let drill = linked.filter(|linked| linked.state.has_records_of_drill() && !query.ends.is_empty());

    let flushed = tables_for(call, &query.topic)?.flush(query).await;
    match drill.filter(|_| flushed.unfinished.is_some()) {
        Some(linked) => {
            let remedy = format!("`ottla link drill stop {}` ends it", linked.link);
            let message =
                format!("a table takes no records during a drill, whose records are removed afterwards; {remedy}");
            Err(Refusal::new(ErrorCode::PolicyViolation, message))
        }
        None => Ok(flushed),
    }
}

pub(super) async fn reset(call: &Call, query: ResetTable) -> Result<String, Refusal> {
    check_read(call, &query.topic)?;
    let tables = tables_for(call, &query.topic)?;
    call.check_alter_configs(&query.topic)
        .map_err(|code| Refusal::new(code, "this needs AlterConfigs on the topic"))?;

    let subjects = Subjects::one(format!("reset of the table of topic {}", query.topic));
    let reset = async { tables.reset(&call.broker.image(), &query.topic).await.map_err(failed) };
    audited(call, ApiKey::IncrementalAlterConfigs, subjects, reset).await
}

pub(super) async fn list(call: &Call, query: ListCatalogTables) -> Result<CatalogPage, Refusal> {
    let Some(tables) = &call.broker.tables else { return Ok(CatalogPage::default()) };
    let (listed, next) = tables.catalog_page(query.after).await.map_err(failed)?;
    let visible = listed.into_iter().filter(|(_, topic)| call.may_as(ApiKey::Fetch, On::Topic(topic)));
    Ok(CatalogPage { names: visible.map(|(name, _)| name).collect(), next })
}

pub(super) async fn load(call: &Call, query: LoadCatalogTable) -> Result<Option<CatalogTable>, Refusal> {
    let Some(tables) = &call.broker.tables else { return Ok(None) };
    let Some((table, topic)) = tables.load(query.name).await.map_err(failed)? else { return Ok(None) };
    check_read(call, &topic)?;
    Ok(Some(table))
}

pub(super) async fn ends(call: &Call, query: ReadTableEnds) -> Result<Vec<Option<PartitionEnds>>, Refusal> {
    check_is_broker(call)?;
    if query.positions.len() > table_host::PARTITIONS_PER_QUERY_MAX {
        return Err(Refusal::invalid(format!("the limit is {} partitions", table_host::PARTITIONS_PER_QUERY_MAX)));
    }
    Ok(table_host::local_ends(&call.broker, &query).await)
}

pub(super) async fn commit_positions(call: &Call, _: CommitTablePositions) -> Result<bool, Refusal> {
    check_is_broker(call)?;
    Ok(true)
}

/// Checks that the topic exists.
fn tables_for<'c>(call: &'c Call, topic: &str) -> Result<&'c Arc<Tables>, Refusal> {
    call.broker.image().topics.by_name(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    call.broker.tables.as_ref().ok_or_else(|| Refusal::invalid("this broker has no ottla.tier.url"))
}

fn check_read(call: &Call, topic: &str) -> Result<(), Refusal> {
    call.check_as(ApiKey::Fetch, On::Topic(topic)).map_err(|code| Refusal::new(code, "this needs Read on the topic"))
}

fn failed(reason: String) -> Refusal {
    Refusal::new(ErrorCode::KafkaStorageError, reason)
}
