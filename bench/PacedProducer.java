import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** Kafka's producer with default settings. Arguments, input and output are those of paced_producer.py. */
public class PacedProducer {
    private final Map<Integer, Long> receivedAt = new HashMap<>();
    private final Map<Integer, Long> sentAt = new HashMap<>();
    private volatile int[] partitions = {};
    private long longestPause;

    private synchronized void note(int partition, long sent, Exception error) {
        if (error != null) {
            System.err.println("Kafka's producer has failed to write a record: " + error);
            Runtime.getRuntime().halt(1);
        }
        long now = System.nanoTime();
        longestPause = Math.max(longestPause, now - receivedAt.getOrDefault(partition, now));
        receivedAt.put(partition, now);
        sentAt.put(partition, sent);
        notifyAll();
    }

    private synchronized double takeLongestPause(int[] written) throws InterruptedException {
        partitions = written;
        long askedAt = System.nanoTime();
        while (Arrays.stream(written).anyMatch(partition -> sentAt.getOrDefault(partition, askedAt) - askedAt <= 0)) {
            wait();
        }
        long longest = longestPause;
        longestPause = 0;
        return longest / 1e9;
    }

    public static void main(String[] arguments) throws Exception {
        String topic = arguments[1];
        PacedProducer pauses = new PacedProducer();
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0]);
        KafkaProducer<String, String> producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        Executors.newSingleThreadScheduledExecutor().scheduleWithFixedDelay(() -> {
            long sent = System.nanoTime();
            for (int partition : pauses.partitions) {
                producer.send(new ProducerRecord<>(topic, partition, null, "record"), (unused, error) -> pauses.note(partition, sent, error));
            }
        }, 0, Long.parseLong(arguments[2]), TimeUnit.MILLISECONDS);
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            System.out.println(pauses.takeLongestPause(Arrays.stream(line.split(" ")).mapToInt(Integer::parseInt).toArray()));
        }
        Runtime.getRuntime().halt(0);
    }
}
