import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/** `RackConsumer TOPIC RACK` is the consumer of follower_reads.py in Java. It never resets its offset. */
public final class RackConsumer {
    public static void main(String[] arguments) throws Exception {
        for (String level : List.of("read_committed", "read_uncommitted")) {
            Thread thread = new Thread(() -> consume(arguments[0], arguments[1], level));
            thread.setDaemon(true);
            thread.setUncaughtExceptionHandler((failed, error) -> System.out.println("error " + error));
            thread.start();
        }
        System.in.readAllBytes();
    }

    private static void consume(String topic, String rack, String level) {
        Map<String, Object> settings = Map.of("bootstrap.servers", System.getenv("BOOTSTRAP"), "client.rack", rack,
                "isolation.level", level, "auto.offset.reset", "none");
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            var partitions = List.of(new TopicPartition(topic, 0), new TopicPartition(topic, 1));
            consumer.assign(partitions);
            partitions.forEach(partition -> consumer.seek(partition, 0));
            while (true) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    System.out.println(level + " " + record.partition() + " " + record.value());
                }
            }
        }
    }
}
