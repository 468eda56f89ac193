import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import org.apache.kafka.clients.consumer.ConsumerConfig;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerConfig;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.CloseOptions;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyValue;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.TimeWindows;

/**
 * An application of Kafka Streams with its input and the expected output. It joins clicks of users with the region of each user,
 * and counts them by region and minute. The join reads a table, the counts go through a repartition topic into a store of
 * windows, and both stores have changelogs.
 */
final class ClicksByRegion implements AutoCloseable {
    static final int PARTITIONS = 3;
    private static final int USERS = 30;
    private static final int REGIONS = 4;
    private static final long MINUTE_MS = 60_000;
    /** Some hours ago, so that retention deletes no click, and none comes from the future. */
    private static final long START_MS = System.currentTimeMillis() / MINUTE_MS * MINUTE_MS - 12 * 60 * MINUTE_MS;
    private static final long CLICK_EVERY_MS = 250;

    final String id;
    final String clicks;
    final String users;
    final String counts;
    private final Map<String, Object> connection;
    private final Properties settings;
    private final Map<Integer, KafkaStreams> instances = new TreeMap<>();
    private final Map<String, Long> expected = new HashMap<>();
    private final KafkaProducer<String, String> producer;
    private int fed;

    ClicksByRegion(String id, Map<String, String> settings) {
        this(id, Map.of(ProducerConfig.BOOTSTRAP_SERVERS_CONFIG, Checks.BOOTSTRAP), settings);
    }

    /** All clients get {@code connection}, and only Kafka Streams gets {@code settings}. */
    ClicksByRegion(String id, Map<String, Object> connection, Map<String, String> settings) {
        this.id = id;
        this.connection = connection;
        clicks = id + "-clicks";
        users = id + "-users";
        counts = id + "-counts";
        this.settings = new Properties();
        this.settings.putAll(settings);
        producer = new KafkaProducer<>(connected(Map.of(ProducerConfig.LINGER_MS_CONFIG, 5)), new StringSerializer(), new StringSerializer());
    }

    private Map<String, Object> connected(Map<String, Object> config) {
        Map<String, Object> all = new HashMap<>(connection);
        all.putAll(config);
        return all;
    }

    private KafkaStreams application(int instance) {
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream(clicks)
            .join(builder.<String, String>table(users, Materialized.as("users")), (click, region) -> region)
            .groupBy((user, region) -> region)
            .windowedBy(TimeWindows.ofSizeAndGrace(Duration.ofMillis(MINUTE_MS), Duration.ofDays(1)))
            .count(Materialized.as("clicks-by-region"))
            .toStream()
            .map((window, count) -> KeyValue.pair(window.key() + "@" + window.window().start(), count.toString()))
            .to(counts);
        Properties own = new Properties();
        own.putAll(connection);
        own.putAll(Map.of(
            StreamsConfig.APPLICATION_ID_CONFIG, id,
            StreamsConfig.APPLICATION_SERVER_CONFIG, host(instance) + ":" + 7000,
            StreamsConfig.STATE_DIR_CONFIG, Path.of(System.getenv("HOME_DIR"), "state-" + instance).toString(),
            StreamsConfig.DEFAULT_KEY_SERDE_CLASS_CONFIG, Serdes.StringSerde.class,
            StreamsConfig.DEFAULT_VALUE_SERDE_CLASS_CONFIG, Serdes.StringSerde.class,
            StreamsConfig.COMMIT_INTERVAL_MS_CONFIG, 200,
            // Without a cache every count leaves the application, so the check notices missing and repeated ones.
            StreamsConfig.STATESTORE_CACHE_MAX_BYTES_CONFIG, 0,
            StreamsConfig.NUM_STREAM_THREADS_CONFIG, 1));
        // The default is ten seconds for a transaction, of which a killed broker takes some.
        own.put(StreamsConfig.producerPrefix(ProducerConfig.TRANSACTION_TIMEOUT_CONFIG), 60_000);
        own.putAll(settings);
        return new KafkaStreams(builder.build(), own);
    }

    static String host(int instance) {
        return "instance-" + instance;
    }

    KafkaStreams start(int instance) {
        KafkaStreams streams = application(instance);
        instances.put(instance, streams);
        streams.start();
        return streams;
    }

    void stop(int instance) {
        instances.remove(instance).close(CloseOptions.groupMembershipOperation(CloseOptions.GroupMembershipOperation.LEAVE_GROUP)
            .withTimeout(Duration.ofSeconds(30)));
    }

    void feedUsers() {
        for (int user = 0; user < USERS; user++) {
            producer.send(new ProducerRecord<>(users, null, START_MS - 1, "user-" + user, region(user)));
        }
        producer.flush();
    }

    private static String region(int user) {
        return "region-" + user % REGIONS;
    }

    void feedClicks(int count) {
        for (int end = fed + count; fed < end; fed++) {
            long at = START_MS + fed * CLICK_EVERY_MS;
            int user = fed * 7 % USERS;
            producer.send(new ProducerRecord<>(clicks, null, at, "user-" + user, "click-" + fed));
            expected.merge(region(user) + "@" + (at - at % MINUTE_MS), 1L, Long::sum);
        }
        producer.flush();
    }

    /** Waits until all clicks are counted. Each count must be one more than the last one of its region and minute. */
    void check(Duration patience) throws Exception {
        Map<String, Long> seen = new HashMap<>();
        try (KafkaConsumer<String, String> consumer = new KafkaConsumer<>(connected(Map.of(
                ConsumerConfig.AUTO_OFFSET_RESET_CONFIG, "earliest",
                ConsumerConfig.ISOLATION_LEVEL_CONFIG, "read_committed")), new StringDeserializer(), new StringDeserializer())) {
            List<TopicPartition> partitions = new ArrayList<>();
            for (int partition = 0; partition < PARTITIONS; partition++) {
                partitions.add(new TopicPartition(counts, partition));
            }
            consumer.assign(partitions);
            long deadline = System.nanoTime() + patience.toNanos();
            while (!seen.equals(expected)) {
                Checks.expect(System.nanoTime() < deadline, "after " + patience.toSeconds() + " s: " + difference(seen));
                for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofMillis(200))) {
                    long count = Long.parseLong(record.value());
                    long before = seen.getOrDefault(record.key(), 0L);
                    Checks.same(count, before + 1, "the count of " + record.key() + " after " + before);
                    seen.put(record.key(), count);
                }
            }
            Checks.expect(consumer.poll(Duration.ofMillis(500)).isEmpty(), "more counts than clicks");
        }
    }

    private String difference(Map<String, Long> seen) {
        long counted = seen.values().stream().mapToLong(Long::longValue).sum();
        return counted + " of " + fed + " clicks are counted; instances: "
            + instances.values().stream().map(streams -> streams.state().toString()).toList();
    }

    @Override
    public void close() {
        instances.values().forEach(streams -> streams.close(Duration.ofSeconds(30)));
        producer.close();
    }
}
