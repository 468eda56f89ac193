import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The Java clients of {@code running_clients.py}, which describes the arguments and the output. */
public final class MovingClients {
    private static final String TOPIC = "letters";
    private static final int PARTITIONS = 3;
    private static final long WRITE_INTERVAL_MS = 50;

    private static volatile boolean isWriting = true;

    public static void main(String[] names) throws Exception {
        for (String name : names) {
            Thread thread = new Thread(name.endsWith("-producer") ? () -> write(name) : () -> read(name), name);
            thread.setUncaughtExceptionHandler((failed, error) -> say("error", name, error, error.getCause()));
            thread.start();
        }
        System.in.read();
        isWriting = false;
        System.in.readAllBytes();
        Runtime.getRuntime().halt(0);
    }

    private static void write(String name) {
        Map<String, Object> config = Map.of("bootstrap.servers", System.getenv("BOOTSTRAP"), "compression.type", "lz4");
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            for (int number = 0; isWriting; number++) {
                String value = name + ":" + number;
                producer.send(new ProducerRecord<>(TOPIC, number % PARTITIONS, null, value), (place, error) -> {
                    if (error == null) {
                        say("wrote", name, place.partition(), place.offset(), value);
                    } else {
                        say("error", name, error);
                    }
                });
                Thread.sleep(WRITE_INTERVAL_MS);
            }
        } catch (InterruptedException error) {
            throw new IllegalStateException(error);
        }
        say("ended", name);
    }

    private static void read(String name) {
        Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", System.getenv("BOOTSTRAP"), "isolation.level", "read_committed"));
        // A reset of the position shows as repeated records.
        config.put("auto.offset.reset", "earliest");
        if (name.endsWith("-classic")) {
            config.putAll(Map.of("group.id", name, "session.timeout.ms", System.getenv("SESSION_TIMEOUT_MS")));
        } else if (name.endsWith("-consumer")) {
            config.putAll(Map.of("group.id", name, "group.protocol", "consumer"));
        }

        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            if (config.containsKey("group.id")) {
                consumer.subscribe(List.of(TOPIC));
            } else {
                consumer.assign(IntStream.range(0, PARTITIONS).mapToObj(index -> new TopicPartition(TOPIC, index)).toList());
            }
            while (true) {
                consumer.poll(Duration.ofSeconds(1)).forEach(record -> say("read", name, record.partition(), record.offset(), record.value()));
            }
        }
    }

    private static synchronized void say(Object... words) {
        System.out.println(String.join(" ", Arrays.stream(words).map(String::valueOf).toList()).replace('\n', ' '));
    }
}
