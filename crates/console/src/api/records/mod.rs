//! The routes of records: browse, search, tail, count over time, export and produce. All that read records are searches
//! inside the brokers, with or without conditions.
mod decoding;
mod downloads;
mod histogram;
mod internal_records;
mod produce;
mod reading;
mod record_view;
mod selection;

use crate::Routes;

pub fn routes(api: &mut Routes) {
    api.read("/records", "Returns a page of records, merged from the partitions by their timestamps.", reading::page);
    api.read("/records/one", "Returns the first record at or after an offset.", reading::one);
    api.stream(
        "/records/search",
        "Searches records inside the brokers, until the client disconnects.",
        reading::search,
    );
    api.stream("/records/tail", "Follows the new records of a topic.", reading::tail);
    api.read("/records/histogram", "Counts the offsets of a topic over time.", histogram::histogram);
    api.download("/records/csv", "Exports records as CSV, which is safe for spreadsheets.", downloads::csv);
    api.download("/records/jsonl", "Exports records exactly, as `ottla produce` reads them.", downloads::jsonl);
    api.download("/records/payload", "Returns the whole key or value of a record.", downloads::payload);
    api.write("/records/produce", "Writes one record.", produce::produce);
}
