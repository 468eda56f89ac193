import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerInterceptor;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Writes letters, or reads them in a group, with default settings, and prints lines for {@code clients.py}:
 * {@code w PARTITION NUMBER OFFSET} for each acknowledged record, {@code r PARTITION OFFSET VALUE} for each received one. A line
 * on its input, or the end of the input, ends the program.
 */
public final class LettersWithJava {
    private static final PrintStream OUT = new PrintStream(System.out, false, StandardCharsets.UTF_8);

    public static void main(String[] arguments) throws Exception {
        String topic = arguments[2];
        switch (arguments[0]) {
            case "write" -> write(arguments[1], topic, Integer.parseInt(arguments[3]));
            case "read" -> read(arguments[1], topic);
            default -> throw new IllegalArgumentException(arguments[0]);
        }
        OUT.flush();
    }

    private static void write(String bootstrap, String topic, int partitions) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap);
        try (KafkaProducer<String, String> producer =
                 new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            for (int number = 0; System.in.available() == 0; number++) {
                int partition = number % partitions;
                int sent = number;
                String value = "java " + number + " " + "x".repeat(number % 300);
                producer.send(new ProducerRecord<>(topic, partition, null, value), (place, error) -> {
                    say(error == null ? "w " + partition + " " + sent + " " + place.offset() : "error " + error);
                });
                Thread.sleep(2);
            }
        }
    }

    private static void read(String bootstrap, String topic) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "group.id", "java", "auto.offset.reset", "earliest",
                                            "interceptor.classes", Commits.class.getName());
        Map<TopicPartition, Long> next = new HashMap<>();
        try (KafkaConsumer<String, String> consumer =
                 new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic), new Resume(consumer, next));
            while (System.in.available() == 0) {
                for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofMillis(100))) {
                    say("r " + record.partition() + " " + record.offset() + " " + record.value());
                    next.put(new TopicPartition(topic, record.partition()), record.offset() + 1);
                }
            }
        } catch (RuntimeException error) {
            say("error " + error);
        }
    }

    /** Keeps the offsets whose commit the coordinator has acknowledged. */
    public static final class Commits implements ConsumerInterceptor<String, String> {
        static final Map<TopicPartition, OffsetAndMetadata> ACKNOWLEDGED = new HashMap<>();

        @Override public void onCommit(Map<TopicPartition, OffsetAndMetadata> offsets) { ACKNOWLEDGED.putAll(offsets); }
        @Override public ConsumerRecords<String, String> onConsume(ConsumerRecords<String, String> records) { return records; }
        @Override public void configure(Map<String, ?> config) {}
        @Override public void close() {}
    }

    /**
     * After a rebalance a consumer may read again what it has not committed. This one skips that, so that every other repeat is a
     * fault. So is a position below an acknowledged commit.
     */
    private record Resume(KafkaConsumer<String, String> consumer, Map<TopicPartition, Long> next) implements ConsumerRebalanceListener {
        @Override public void onPartitionsRevoked(Collection<TopicPartition> partitions) {}

        @Override public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
            for (TopicPartition partition : partitions) {
                if (!next.containsKey(partition)) continue;
                long position = consumer.position(partition);
                OffsetAndMetadata committed = Commits.ACKNOWLEDGED.get(partition);
                if (committed != null && position < committed.offset()) {
                    say("error the commit of offset " + committed.offset() + " of " + partition + " is lost: " + position);
                }
                if (position < next.get(partition)) consumer.seek(partition, next.get(partition));
            }
        }
    }

    private static synchronized void say(String line) {
        OUT.println(line);
        OUT.flush();
    }
}
