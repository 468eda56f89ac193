import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.Reader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.InvalidRecordStateException;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;

/**
 * The Java clients of {@code applications.py}, each in a thread. None repeats a call that has failed. The argument is a file with the
 * properties of their connections.
 *
 * <p>The lines of input are {@code start NAME}, {@code check} (each application of Kafka Streams checks its output) and
 * {@code stop-writing}. The end of the input ends the program. The lines of output are {@code wrote NAME PARTITION NUMBER OFFSET},
 * {@code read NAME PARTITION OFFSET VALUE}, {@code checked NAME}, {@code ended NAME} and {@code error NAME TEXT}.
 */
public final class Applications {
    private static final String LETTERS = "letters";
    private static final String COPIES = "copies";
    private static final int PARTITIONS = 3;
    private static final long WRITE_INTERVAL_MS = 200;
    /** Readers pause between their polls, so that they leave the processor to the brokers. */
    private static final long READ_INTERVAL_MS = 1_000;
    private static final int ABORT_EVERY = 3;
    /** A coordinator fences the producer of a transaction that times out. With the default, two requests that time out are enough. */
    private static final int TRANSACTION_TIMEOUT_MS = 900_000;
    /** A blocking call gets as long as {@code applications.py} waits for progress. */
    private static final int CALL_TIMEOUT_MS = 180_000;
    private static final Duration POLL = Duration.ofMillis(500);
    private static final Duration STREAMS_TIMEOUT = Duration.ofSeconds(150);

    private final Map<String, Object> connection = new HashMap<>();
    private final AtomicInteger checksRequested = new AtomicInteger();
    private volatile boolean isWriting = true;

    public static void main(String[] arguments) throws Exception {
        Applications applications = new Applications();
        Properties properties = new Properties();
        try (Reader file = Files.newBufferedReader(Path.of(arguments[0]))) {
            properties.load(file);
        }
        properties.forEach((key, value) -> applications.connection.put((String) key, value));
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split(" ");
            switch (words[0]) {
                case "start" -> new Thread(() -> applications.run(words[1]), words[1]).start();
                case "check" -> applications.checksRequested.incrementAndGet();
                case "stop-writing" -> applications.isWriting = false;
                default -> throw new IllegalArgumentException(line);
            }
        }
        Runtime.getRuntime().halt(0);
    }

    private void run(String name) {
        try {
            switch (name) {
                case "java" -> write(name);
                case "java-classic" -> read(name, "classic");
                case "java-consumer" -> read(name, "consumer");
                case "java-share" -> share(name);
                case "java-copier" -> copy(name);
                case "streams-classic" -> count(name, "classic");
                case "streams-streams" -> count(name, "streams");
                default -> throw new IllegalArgumentException(name);
            }
            say("ended", name);
        } catch (Exception | AssertionError error) {
            error.printStackTrace();
            say("error", name, error, error.getCause());
        }
    }

    private void write(String name) throws InterruptedException {
        try (KafkaProducer<String, String> producer = producer(Map.of("compression.type", "lz4"))) {
            for (int next = 0; isWriting; next++) {
                int number = next;
                String value = name + " " + number + " " + "x".repeat(number % 300);
                producer.send(new ProducerRecord<>(LETTERS, number % PARTITIONS, null, value), (place, error) -> {
                    if (error == null) {
                        say("wrote", name, place.partition(), number, place.offset());
                    } else {
                        say("error", name, error);
                    }
                });
                Thread.sleep(WRITE_INTERVAL_MS);
            }
        }
    }

    private void read(String name, String protocol) throws InterruptedException {
        try (KafkaConsumer<String, String> consumer = member(name, protocol)) {
            while (true) {
                consumer.poll(POLL).forEach(record -> say("read", name, record.partition(), record.offset(), record.value()));
                consumer.commitSync();
                Thread.sleep(READ_INTERVAL_MS);
            }
        }
    }

    /** Copies the letters in transactions that also commit its offsets. Some copies are first written and aborted. */
    private void copy(String name) throws InterruptedException {
        try (KafkaConsumer<String, String> consumer = member(name, "classic");
                KafkaProducer<String, String> producer = producer(Map.of("transactional.id", name,
                    "transaction.timeout.ms", TRANSACTION_TIMEOUT_MS))) {
            producer.initTransactions();
            for (int round = 0; ; round++) {
                ConsumerRecords<String, String> records = consumer.poll(POLL);
                if (records.isEmpty()) {
                    continue;
                }
                for (boolean commits : round % ABORT_EVERY == 0 ? List.of(false, true) : List.of(true)) {
                    producer.beginTransaction();
                    records.forEach(record -> producer.send(new ProducerRecord<>(COPIES, record.partition(), null, record.value())));
                    producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
                    if (commits) {
                        producer.commitTransaction();
                    } else {
                        // An abort would drop the records that have not been sent yet.
                        producer.flush();
                        producer.abortTransaction();
                    }
                }
                Thread.sleep(READ_INTERVAL_MS);
            }
        }
    }

    /** A record may be delivered again until the broker has confirmed its acknowledgement, and never after that. */
    private void share(String name) throws InterruptedException {
        Set<List<Long>> confirmed = new HashSet<>();
        Map<String, Object> config = connected(Map.of("group.id", name, "share.acknowledgement.mode", "explicit"));
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(LETTERS));
            while (true) {
                Map<Integer, List<List<Long>>> accepted = new HashMap<>();
                for (ConsumerRecord<String, String> record : consumer.poll(POLL)) {
                    List<Long> place = List.of((long) record.partition(), record.offset());
                    Checks.expect(!confirmed.contains(place), place + " is delivered again after its acknowledgement");
                    say("read", name, record.partition(), record.offset(), record.value());
                    consumer.acknowledge(record, AcknowledgeType.ACCEPT);
                    accepted.computeIfAbsent(record.partition(), partition -> new ArrayList<>()).add(place);
                }
                consumer.commitSync().forEach((partition, outcome) -> {
                    if (outcome.isEmpty()) {
                        confirmed.addAll(accepted.getOrDefault(partition.partition(), List.of()));
                    } else if (!(outcome.get() instanceof RetriableException || outcome.get() instanceof InvalidRecordStateException)) {
                        // Those two come with any change of leaders, in Kafka too: only the old leader knew the acquired records.
                        throw outcome.get();
                    }
                });
                Thread.sleep(READ_INTERVAL_MS);
            }
        }
    }

    private void count(String name, String protocol) throws Exception {
        ClicksByRegion application = new ClicksByRegion(name, connection, Map.of(
            "group.protocol", protocol,
            "processing.guarantee", "exactly_once_v2",
            "commit.interval.ms", "1000",
            "repartition.purge.interval.ms", "3000",
            "topic.segment.ms", "5000",
            "dsl.store.suppliers.class", "org.apache.kafka.streams.state.BuiltInDslStoreSuppliers$InMemoryDslStoreSuppliers"));
        application.feedUsers();
        KafkaStreams streams = application.start(1);
        int checks = 0;
        while (isWriting) {
            Checks.expect(!streams.state().hasStartedOrFinishedShuttingDown(), "the application is in state " + streams.state());
            int requested = checksRequested.get();
            application.feedClicks(PARTITIONS);
            if (checks < requested) {
                checks = requested;
                application.check(STREAMS_TIMEOUT);
                say("checked", name);
            }
            Thread.sleep(READ_INTERVAL_MS);
        }
        application.check(STREAMS_TIMEOUT);
        application.close();
    }

    /** The only member of a group, which therefore never has a reason to give up a partition. */
    private KafkaConsumer<String, String> member(String name, String protocol) {
        KafkaConsumer<String, String> consumer = new KafkaConsumer<>(connected(Map.of("group.id", name, "group.protocol", protocol,
            "auto.offset.reset", "earliest", "enable.auto.commit", false, "default.api.timeout.ms", CALL_TIMEOUT_MS)),
            new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(LETTERS), new ConsumerRebalanceListener() {
            @Override public void onPartitionsAssigned(Collection<TopicPartition> partitions) {}

            @Override public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
                say("error", name, "has had to give up", partitions);
            }
        });
        return consumer;
    }

    private KafkaProducer<String, String> producer(Map<String, Object> config) {
        Map<String, Object> all = connected(config);
        all.putAll(Map.of("max.block.ms", CALL_TIMEOUT_MS, "delivery.timeout.ms", CALL_TIMEOUT_MS));
        return new KafkaProducer<>(all, new StringSerializer(), new StringSerializer());
    }

    private Map<String, Object> connected(Map<String, Object> config) {
        Map<String, Object> all = new HashMap<>(connection);
        all.putAll(config);
        return all;
    }

    private static synchronized void say(Object... words) {
        System.out.println(String.join(" ", Arrays.stream(words).map(String::valueOf).toList()).replace('\n', ' '));
    }
}
