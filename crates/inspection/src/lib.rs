//! What a broker knows beyond Kafka's protocol, as queries and their results.
