import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ConsumerGroupDescription;
import org.apache.kafka.clients.admin.MemberDescription;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.GroupType;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * A group whose coordinator assigns the partitions ({@code group.protocol=consumer}): members come, one is killed, partitions
 * are added, and each record is consumed once. As a program of its own this class is the member that is killed.
 */
final class ConsumerProtocol {
    private static final int PARTITIONS = 6;
    private static final int MORE_PARTITIONS = 8;
    private static final int EACH = 10;

    private ConsumerProtocol() {
    }

    /** Prints {@code PARTITION OFFSET} for each record once its offset is committed. */
    public static void main(String[] arguments) {
        try (KafkaConsumer<byte[], byte[]> consumer = JavaClientChecks.consumer(inGroup(arguments[0]))) {
            consumer.subscribe(List.of(arguments[1]));
            while (true) {
                ConsumerRecords<byte[], byte[]> records = consumer.poll(Duration.ofMillis(100));
                consumer.commitSync();
                records.forEach(record -> System.out.println(place(record)));
            }
        }
    }

    private static Map<String, Object> inGroup(String group) {
        return Map.of("group.id", group, "group.protocol", "consumer", "enable.auto.commit", true);
    }

    private static String place(ConsumerRecord<byte[], byte[]> record) {
        return record.partition() + " " + record.offset();
    }

    static void check() throws Exception {
        String topic = Checks.unique("consumer-protocol");
        String group = Checks.unique("consumer-protocol");
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", Checks.BOOTSTRAP))) {
            admin.createTopics(List.of(new NewTopic(topic, PARTITIONS, (short) 1))).all().get(120, TimeUnit.SECONDS);
            List<String> consumed = Collections.synchronizedList(new ArrayList<>());
            Process killed = start(group, topic, consumed);
            List<GroupMember> members = List.of(new GroupMember(topic, inGroup(group)), new GroupMember(topic, inGroup(group)));
            try {
                within(120, "the group is there", () -> exists(admin, group));
                within(120, "three members share the partitions", () -> shares(admin, group, 3, PARTITIONS));
                produce(topic, PARTITIONS);
                within(120, "all is consumed", () -> all(consumed, members).size() >= PARTITIONS * EACH);

                killed.destroyForcibly().waitFor();
                admin.createPartitions(Map.of(topic, NewPartitions.increaseTo(MORE_PARTITIONS))).all().get(120, TimeUnit.SECONDS);
                produce(topic, MORE_PARTITIONS);
                within(180, "two members share all partitions", () -> shares(admin, group, 2, MORE_PARTITIONS));
                int count = (PARTITIONS + MORE_PARTITIONS) * EACH;
                within(120, "all is consumed again", () -> all(consumed, members).size() >= count);
                List<String> found = all(consumed, members);
                Checks.same(found.size(), count, "records consumed");
                Checks.same(new TreeSet<>(found).size(), count, "records consumed, each counted once");
                for (GroupMember member : members) {
                    Checks.same(member.assigned().size(), MORE_PARTITIONS / 2, "partitions that a member knows of");
                }
            } finally {
                killed.destroyForcibly();
                for (GroupMember member : members) {
                    member.leave();
                }
            }
            within(120, "the group is empty", () -> describe(admin, group).groupState() == GroupState.EMPTY);
            admin.deleteConsumerGroups(List.of(group)).all().get(120, TimeUnit.SECONDS);
        }
    }

    private static Process start(String group, String topic, List<String> consumed) throws Exception {
        Process process = new ProcessBuilder(ProcessHandle.current().info().command().orElseThrow(), "-Xmx128m", "-cp",
            System.getProperty("java.class.path"), "ConsumerProtocol", group, topic)
            .redirectError(ProcessBuilder.Redirect.INHERIT).start();
        Thread reader = new Thread(() -> new BufferedReader(new InputStreamReader(process.getInputStream(),
            StandardCharsets.UTF_8)).lines().forEach(consumed::add), "killed member");
        reader.setDaemon(true);
        reader.start();
        return process;
    }

    private static void produce(String topic, int partitions) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", Checks.BOOTSTRAP, "metadata.max.age.ms", 1000);
        try (var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer())) {
            for (int partition = 0; partition < partitions; partition++) {
                for (int number = 0; number < EACH; number++) {
                    producer.send(new ProducerRecord<>(topic, partition, null, new byte[10])).get(120, TimeUnit.SECONDS);
                }
            }
        }
    }

    private static List<String> all(List<String> consumed, List<GroupMember> members) {
        List<String> all = new ArrayList<>(List.copyOf(consumed));
        members.forEach(member -> member.received().forEach(record -> all.add(place(record))));
        return all;
    }

    private static ConsumerGroupDescription describe(Admin admin, String group) throws Exception {
        return admin.describeConsumerGroups(List.of(group)).describedGroups().get(group).get(120, TimeUnit.SECONDS);
    }

    /** Whether the group is stable with this number of members, and each has as many partitions. No two may have the same one. */
    private static boolean shares(Admin admin, String group, int members, int partitions) throws Exception {
        ConsumerGroupDescription description = describe(admin, group);
        if (description.members().isEmpty()) {
            return false;
        }
        Checks.same(description.type(), GroupType.CONSUMER, "type");
        Map<TopicPartition, String> owners = new TreeMap<>((one, other) -> one.partition() - other.partition());
        Set<Integer> sizes = new TreeSet<>();
        for (MemberDescription member : description.members()) {
            sizes.add(member.assignment().topicPartitions().size());
            for (TopicPartition partition : member.assignment().topicPartitions()) {
                String other = owners.put(partition, member.consumerId());
                Checks.expect(other == null, partition + " is that of " + other + " and of " + member.consumerId());
            }
        }
        return description.groupState() == GroupState.STABLE && description.members().size() == members
            && owners.size() == partitions && sizes.equals(Set.of(partitions / members));
    }

    /** Whether the group exists. */
    private static boolean exists(Admin admin, String group) throws Exception {
        return admin.listGroups().all().get(120, TimeUnit.SECONDS).stream().anyMatch(found -> found.groupId().equals(group));
    }

    private static void within(int seconds, String what, Callable<Boolean> condition) throws Exception {
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(seconds);
        while (!condition.call()) {
            Checks.expect(System.nanoTime() < deadline, "not within " + seconds + " s: " + what);
            Thread.sleep(200);
        }
    }
}
