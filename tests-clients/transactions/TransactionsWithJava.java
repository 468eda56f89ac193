import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Carries out the orders of {@code orders.py} by Kafka's Java client, with its default settings. */
public final class TransactionsWithJava {
    private static final String BOOTSTRAP = System.getenv("BOOTSTRAP");
    private static final long PATIENCE_MS = 90_000;
    private static final long QUIET_MS = 500;
    private static final int PARTITIONS = 3;

    private final Map<String, KafkaProducer<String, String>> producers = new HashMap<>();
    private final Map<String, Intake> intakes = new HashMap<>();

    public static void main(String[] arguments) throws Exception {
        TransactionsWithJava client = new TransactionsWithJava();
        BufferedReader orders = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = orders.readLine(); line != null; line = orders.readLine()) {
            String answer;
            try {
                answer = String.join("\t", client.carryOut(line.split("\t")));
                answer = answer.isEmpty() ? "ok" : "ok\t" + answer;
            } catch (Exception error) { // The program that gave the order judges the error.
                answer = "error\t" + error.toString().replaceAll("\\s+", " ");
            }
            System.out.println(answer);
        }
        System.exit(0);
    }

    private List<String> carryOut(String[] words) {
        String name = words[1];
        return switch (words[0]) {
            case "producer" -> startProducer(name, words[2], Integer.parseInt(words[3]));
            case "worker" -> {
                intakes.put(name, new Intake(words[3], words[4]));
                yield startProducer(name, words[2], 0);
            }
            case "begin" -> done(producers.get(name)::beginTransaction);
            case "commit" -> done(producers.get(name)::commitTransaction);
            case "abort" -> done(producers.get(name)::abortTransaction);
            case "flush" -> done(producers.get(name)::flush);
            case "send" -> done(() -> producers.get(name).send(
                new ProducerRecord<>(words[2], Integer.valueOf(words[3]), null, words[4])));
            case "take" -> told(intakes.get(name).take(Integer.parseInt(words[2])));
            case "offsets" -> done(() -> intakes.get(name).sendOffsets(producers.get(name)));
            case "close" -> done(() -> {
                if (intakes.containsKey(name)) {
                    intakes.remove(name).consumer.close();
                }
                producers.remove(name).close();
            });
            case "read" -> read("read_" + words[1], words[2], Integer.parseInt(words[3]));
            case "committed" -> committed(words[1], words[2]);
            default -> throw new IllegalArgumentException(words[0]);
        };
    }

    private static List<String> done(Runnable order) {
        order.run();
        return List.of();
    }

    private List<String> startProducer(String name, String transactionalId, int timeoutMs) {
        Map<String, Object> config = new HashMap<>(Map.of(
            "bootstrap.servers", BOOTSTRAP, "transactional.id", transactionalId));
        if (timeoutMs != 0) {
            config.put("transaction.timeout.ms", timeoutMs);
        }
        producers.put(name, new KafkaProducer<>(config, new StringSerializer(), new StringSerializer()));
        return done(producers.get(name)::initTransactions);
    }

    /** A consumer in a group. If a poll gives more records than an order takes, the rest waits here. */
    private static final class Intake {
        private final KafkaConsumer<String, String> consumer;
        private final Deque<ConsumerRecord<String, String>> waiting = new ArrayDeque<>();
        private final Map<TopicPartition, OffsetAndMetadata> next = new HashMap<>();

        Intake(String group, String topic) {
            consumer = consumer(Map.of("group.id", group, "auto.offset.reset", "earliest", "enable.auto.commit", false));
            consumer.subscribe(List.of(topic));
        }

        List<ConsumerRecord<String, String>> take(int count) {
            List<ConsumerRecord<String, String>> taken = new ArrayList<>();
            long deadline = System.currentTimeMillis() + PATIENCE_MS;
            while (taken.size() < count && System.currentTimeMillis() < deadline) {
                if (waiting.isEmpty()) {
                    consumer.poll(Duration.ofMillis(100)).forEach(waiting::add);
                    continue;
                }
                ConsumerRecord<String, String> record = waiting.remove();
                taken.add(record);
                next.put(new TopicPartition(record.topic(), record.partition()), new OffsetAndMetadata(record.offset() + 1));
            }
            return taken;
        }

        void sendOffsets(KafkaProducer<String, String> producer) {
            producer.sendOffsetsToTransaction(next, consumer.groupMetadata());
        }
    }

    private static List<String> read(String level, String topic, int count) {
        List<ConsumerRecord<String, String>> found = new ArrayList<>();
        try (KafkaConsumer<String, String> consumer = consumer(Map.of("isolation.level", level))) {
            consumer.assign(partitions(topic));
            consumer.seekToBeginning(partitions(topic));
            long deadline = System.currentTimeMillis() + PATIENCE_MS;
            while (found.size() < count && System.currentTimeMillis() < deadline) {
                consumer.poll(Duration.ofMillis(100)).forEach(found::add);
            }
            long quietAt = System.currentTimeMillis() + QUIET_MS;
            while (System.currentTimeMillis() < quietAt) {
                consumer.poll(Duration.ofMillis(100)).forEach(found::add);
            }
        }
        return told(found);
    }

    private static List<String> committed(String group, String topic) {
        try (KafkaConsumer<String, String> consumer = consumer(Map.of("group.id", group))) {
            Map<TopicPartition, OffsetAndMetadata> found = consumer.committed(partitions(topic));
            return found.entrySet().stream().filter(entry -> entry.getValue() != null)
                .map(entry -> entry.getKey().partition() + ":" + entry.getValue().offset()).toList();
        }
    }

    private static KafkaConsumer<String, String> consumer(Map<String, Object> config) {
        Map<String, Object> all = new HashMap<>(config);
        all.put("bootstrap.servers", BOOTSTRAP);
        return new KafkaConsumer<>(all, new StringDeserializer(), new StringDeserializer());
    }

    private static Set<TopicPartition> partitions(String topic) {
        return IntStream.range(0, PARTITIONS).mapToObj(partition -> new TopicPartition(topic, partition))
            .collect(Collectors.toSet());
    }

    private static List<String> told(List<ConsumerRecord<String, String>> records) {
        return records.stream().map(record -> record.partition() + ":" + record.offset() + ":" + record.value()).toList();
    }

    private TransactionsWithJava() {
    }
}
