// Writes three records, and reads them in a consumer group. Needs org.apache.kafka:kafka-clients.

import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class Hello {
    static final String BROKERS = "localhost:9092";

    public static void main(String[] arguments) throws Exception {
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
                    System.out.println(record.offset() + " " + record.value());
                    count++;
                }
                consumer.commitSync(); // Commit after the work, so that a crash skips nothing.
            }
        }
    }
}
