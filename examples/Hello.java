// Writes three records, and reads them in a consumer group. Needs Java 25 and org.apache.kafka:kafka-clients.

import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

final String BROKERS = "localhost:9092";

void main() throws Exception {
    Map<String, Object> config = Map.of("bootstrap.servers", BROKERS);
    try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
        for (String name : List.of("Ottla", "Felice", "Milena")) {
            // get() waits until the broker has acknowledged the record.
            producer.send(new ProducerRecord<>("greetings", name, "Dear " + name)).get();
        }
    }

    config = Map.of(
            "bootstrap.servers", BROKERS,
            "group.id", "readers",
            "auto.offset.reset", "earliest", // A new group begins with the oldest record.
            "enable.auto.commit", false);
    try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
        consumer.subscribe(List.of("greetings"));
        int count = 0;
        while (count < 3) { // A service would loop until it is stopped.
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                IO.println(record.offset() + " " + record.value());
                count++;
            }
            consumer.commitSync(); // Commit after the work, so that a crash skips nothing.
        }
    }
}
