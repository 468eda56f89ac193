import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Random;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.FeatureUpdate;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.UpdateFeaturesOptions;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicIdPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Members of a share group and brokers die at any moment. Each record must be delivered until it is acknowledged, and never
 * after that. Started with a group and a topic, the program is some of these members, and prints their records.
 */
public final class ShareGroup {
    private static final int PARTITIONS = 6;
    /** Records written to each partition at a time, again and again until the last process has died. */
    private static final int RECORDS_EACH = 150;
    private static final int PAUSE_MS = 1_000;
    /** Each process has several members, which die together when it is killed. */
    private static final int PROCESSES = 2;
    private static final int MEMBERS_EACH = 5;
    /** How many processes are killed. After every other one a broker dies too. */
    private static final int DEATHS = 2 * Integer.parseInt(System.getenv().getOrDefault("KILLS", "3")) - 1;
    /** The records of a dead member come again after their lock of 15 s, perhaps to a process that has yet to start. */
    private static final int SILENCE_SECONDS_MAX = 60;
    /** The greatest delivery count. A new leader does not know deliveries that were never written. */
    private static final int LIMIT = 10;

    /** The delivery counts with which each record has come. */
    private final Map<String, Set<Integer>> deliveries = new TreeMap<>();
    private final Map<String, Integer> acceptedDelivery = new TreeMap<>();
    private final List<String> wrong = new ArrayList<>();
    private boolean brokersDie;
    private volatile boolean allHaveDied;
    private volatile long heardAt;

    private ShareGroup() {
    }

    public static void main(String[] arguments) throws Exception {
        if (arguments.length == 2) {
            members(arguments[0], arguments[1]);
            return;
        }
        new Checks()
            .add("share group: one member accepts, releases and rejects", ShareGroup::oneByOne)
            .add("share group: ten members die at random", () -> new ShareGroup().die(false))
            .add("share group: ten members and the brokers die at random", () -> new ShareGroup().die(true))
            .run();
    }

    static KafkaShareConsumer<byte[], byte[]> consumer(String group, String mode) {
        return new KafkaShareConsumer<>(Map.of("bootstrap.servers", Checks.BOOTSTRAP, "group.id", group,
            "share.acknowledgement.mode", mode, "metadata.max.age.ms", 2000, "max.poll.records", 100),
            new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    /** Prints {@code got PLACE COUNT} for each record, and {@code done PLACE} once the broker has confirmed the acknowledgement. */
    private static void members(String group, String topic) throws Exception {
        for (int member = 0; member < MEMBERS_EACH; member++) {
            new Thread(() -> consume(group, topic), "member " + member).start();
        }
        // The starting program holds the other end of this pipe. If it dies, the members end too.
        while (System.in.read() >= 0) { }
        Runtime.getRuntime().halt(0);
    }

    private static void consume(String group, String topic) {
        Random random = new Random();
        try (KafkaShareConsumer<byte[], byte[]> consumer = consumer(group, "explicit")) {
            consumer.subscribe(List.of(topic));
            while (true) {
                ConsumerRecords<byte[], byte[]> records;
                try {
                    records = consumer.poll(Duration.ofMillis(500));
                } catch (KafkaException error) {
                    System.err.println("poll: " + error);
                    continue;
                }
                StringBuilder got = new StringBuilder();
                Map<TopicIdPartition, List<String>> accepted = new java.util.HashMap<>();
                for (ConsumerRecord<byte[], byte[]> record : records) {
                    got.append("got ").append(place(record)).append(' ').append(record.deliveryCount().orElse((short) 0)).append('\n');
                    boolean isReleased = random.nextInt(20) == 0 && record.deliveryCount().orElse((short) 0) < 3;
                    consumer.acknowledge(record, isReleased ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT);
                    if (!isReleased) {
                        accepted.computeIfAbsent(new TopicIdPartition(org.apache.kafka.common.Uuid.ZERO_UUID, record.partition(), topic),
                            partition -> new ArrayList<>()).add(place(record));
                    }
                }
                say(got);
                StringBuilder done = new StringBuilder();
                Map<TopicIdPartition, Optional<KafkaException>> outcomes = consumer.commitSync(Duration.ofSeconds(60));
                outcomes.forEach((partition, error) -> accepted.forEach((asked, places) -> {
                    if (asked.partition() == partition.partition() && error.isEmpty()) {
                        places.forEach(place -> done.append("done ").append(place).append('\n'));
                    }
                }));
                say(done);
            }
        }
    }

    private static void say(StringBuilder lines) {
        synchronized (System.out) {
            System.out.print(lines);
            System.out.flush();
        }
    }

    private static String place(ConsumerRecord<byte[], byte[]> record) {
        return record.partition() + "/" + record.offset();
    }

    private static void create(Admin admin, String topic, String group, int partitions) throws Exception {
        admin.createTopics(List.of(new NewTopic(topic, Optional.of(partitions), Optional.empty()))).all().get(Checks.EVENTUALLY_SECONDS_MAX, TimeUnit.SECONDS);
        admin.updateFeatures(Map.of("share.version", new FeatureUpdate((short) 2, FeatureUpdate.UpgradeType.UPGRADE)),
            new UpdateFeaturesOptions()).all().get(Checks.EVENTUALLY_SECONDS_MAX, TimeUnit.SECONDS);
        ConfigResource resource = new ConfigResource(ConfigResource.Type.GROUP, group);
        List<AlterConfigOp> configs = List.of(
            new AlterConfigOp(new ConfigEntry("share.auto.offset.reset", "earliest"), AlterConfigOp.OpType.SET),
            new AlterConfigOp(new ConfigEntry("share.record.lock.duration.ms", "15000"), AlterConfigOp.OpType.SET),
            new AlterConfigOp(new ConfigEntry("share.delivery.count.limit", Integer.toString(LIMIT)), AlterConfigOp.OpType.SET));
        admin.incrementalAlterConfigs(Map.of(resource, configs)).all().get(Checks.EVENTUALLY_SECONDS_MAX, TimeUnit.SECONDS);
    }

    // ---- one member

    static void oneByOne() throws Exception {
        String topic = Checks.unique("share-one");
        String group = Checks.unique("share-one");
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", Checks.BOOTSTRAP))) {
            create(admin, topic, group, 1);
        }
        produce(topic, 1, 10);
        Map<Long, List<Integer>> counts = new TreeMap<>();
        try (KafkaShareConsumer<byte[], byte[]> consumer = consumer(group, "explicit")) {
            consumer.subscribe(List.of(topic));
            long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(60);
            while (counts.values().stream().mapToInt(List::size).sum() < 12 && System.nanoTime() < deadline) {
                for (ConsumerRecord<byte[], byte[]> record : consumer.poll(Duration.ofMillis(500))) {
                    List<Integer> seen = counts.computeIfAbsent(record.offset(), offset -> new ArrayList<>());
                    seen.add((int) record.deliveryCount().orElseThrow());
                    boolean isFirst = seen.size() == 1;
                    // 3 and 4 are released once, 5 is rejected.
                    consumer.acknowledge(record, record.offset() == 5 ? AcknowledgeType.REJECT
                        : isFirst && (record.offset() == 3 || record.offset() == 4) ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT);
                }
                consumer.commitSync().values().forEach(error -> Checks.expect(error.isEmpty(), "acknowledged: " + error));
            }
        }
        for (long offset = 0; offset < 10; offset++) {
            List<Integer> wanted = offset == 3 || offset == 4 ? List.of(1, 2) : List.of(1);
            Checks.same(counts.get(offset), wanted, "deliveries of " + offset);
        }
    }

    private static void produce(String topic, int partitions, int each) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", Checks.BOOTSTRAP, "acks", "all", "delivery.timeout.ms", 300_000,
            "linger.ms", 5, "batch.size", 2000);
        try (var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer())) {
            List<java.util.concurrent.Future<?>> sent = new ArrayList<>();
            for (int number = 0; number < each; number++) {
                for (int partition = 0; partition < partitions; partition++) {
                    sent.add(producer.send(new ProducerRecord<>(topic, partition, null, new byte[100])));
                }
            }
            for (java.util.concurrent.Future<?> one : sent) {
                one.get(300, TimeUnit.SECONDS);
            }
        }
    }

    // ---- many members

    private void die(boolean brokersToo) throws Exception {
        brokersDie = brokersToo;
        String topic = Checks.unique("share-many" + brokersToo);
        String group = Checks.unique("share-many" + brokersToo);
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", Checks.BOOTSTRAP))) {
            create(admin, topic, group, PARTITIONS);
        }
        Random random = new Random(1);
        List<Process> processes = new ArrayList<>();
        try {
            for (int index = 0; index < PROCESSES; index++) {
                processes.add(start(group, topic));
            }
            produce(topic, PARTITIONS, RECORDS_EACH);
            AtomicInteger each = new AtomicInteger(RECORDS_EACH);
            Thread producer = new Thread(() -> {
                try {
                    for (; !allHaveDied; each.addAndGet(RECORDS_EACH)) {
                        produce(topic, PARTITIONS, RECORDS_EACH);
                        Thread.sleep(PAUSE_MS);
                    }
                } catch (Exception error) {
                    wrong("produce: " + error);
                }
            }, "producer");
            producer.start();
            for (int death = 0; death < DEATHS; death++) {
                Thread.sleep(1500 + random.nextInt(1500));
                int victim = random.nextInt(PROCESSES);
                // Process.destroyForcibly would close the pipe too, and drop the lines that the reader has not reached yet.
                processes.get(victim).toHandle().destroyForcibly();
                processes.get(victim).waitFor();
                processes.set(victim, start(group, topic));
                if (brokersToo && death % 2 == 0) {
                    Checks.killAndRestartBroker();
                }
            }
            allHaveDied = true;
            producer.join();
            int count = each.get() * PARTITIONS;
            heardAt = System.nanoTime();
            while (done() < count && System.nanoTime() - heardAt < TimeUnit.SECONDS.toNanos(SILENCE_SECONDS_MAX)) {
                Thread.sleep(200);
            }
            Thread.sleep(1000); // If a record comes once too often, it comes soon.
            synchronized (this) {
                Checks.expect(wrong.isEmpty(), wrong.size() + " wrong: " + wrong.stream().limit(3).toList());
                Checks.same(deliveries.size(), count, "records delivered");
                // A process that was killed between the broker's answer and its own output has not printed the record.
                int unsaid = count - acceptedDelivery.size();
                Checks.expect(unsaid <= DEATHS * MEMBERS_EACH * 100, unsaid + " records were never acknowledged");
            }
        } finally {
            processes.forEach(Process::destroyForcibly);
        }
    }

    private synchronized int done() {
        return acceptedDelivery.size();
    }

    private synchronized void wrong(String what) {
        wrong.add(what);
    }

    private Process start(String group, String topic) throws Exception {
        Process process = new ProcessBuilder(ProcessHandle.current().info().command().orElseThrow(), "-Xmx160m",
            "-XX:TieredStopAtLevel=1", "-cp", System.getProperty("java.class.path"), "ShareGroup", group, topic)
            .redirectError(ProcessBuilder.Redirect.INHERIT).start();
        Map<String, Integer> lastCounts = new TreeMap<>();
        Thread reader = new Thread(() -> {
            try {
                new BufferedReader(new InputStreamReader(process.getInputStream(), StandardCharsets.UTF_8)).lines()
                    .forEach(line -> hear(line, lastCounts));
            } catch (UncheckedIOException error) {
                // The process was killed in the middle of a line.
            }
        }, "what members say");
        reader.setDaemon(true);
        reader.start();
        return process;
    }

    /** {@code lastCounts} has the last delivery count of each record in the process that has printed the line. */
    private synchronized void hear(String line, Map<String, Integer> lastCounts) {
        String[] words = line.split(" ");
        if (words.length != (words[0].equals("done") ? 2 : 3)) {
            return; // The process was killed in the middle of this line.
        }
        String place = words[1];
        heardAt = System.nanoTime();
        if (words[0].equals("done")) {
            if (acceptedDelivery.putIfAbsent(place, lastCounts.getOrDefault(place, Integer.MAX_VALUE)) != null) {
                wrong.add(place + " was accepted twice");
            }
            return;
        }
        int count = Integer.parseInt(words[2]);
        boolean isRepeated = !deliveries.computeIfAbsent(place, unused -> new TreeSet<>()).add(count);
        int before = lastCounts.getOrDefault(place, 0);
        lastCounts.put(place, count);
        // The output of two processes comes in any order, so the counts tell which came later. With dying brokers a member may
        // still hold records of a dead leader, but it cannot accept them any more.
        if (!brokersDie && acceptedDelivery.containsKey(place) && count > acceptedDelivery.get(place)) {
            wrong.add(place + " came back after it was accepted, delivery " + count);
        }
        if (!brokersDie && isRepeated) {
            wrong.add(place + ": delivery " + count + " came twice");
        }
        if (!brokersDie && count < before) {
            wrong.add(place + ": delivery " + count + " after delivery " + before);
        }
    }
}
