import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * {@code ReadTiered BOOTSTRAP TOPIC TIME...} prints {@code time TIME PARTITION OFFSET} for each search by time, and then
 * {@code record PARTITION OFFSET TIMESTAMP KEY VALUE} for each committed record.
 */
final class ReadTiered {
    private ReadTiered() {
    }

    public static void main(String[] arguments) {
        Map<String, Object> config = Map.of("bootstrap.servers", arguments[0], "auto.offset.reset", "none", "isolation.level", "read_committed");
        var out = new StringBuilder();
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            var partitions = consumer.partitionsFor(arguments[1]).stream().map(it -> new TopicPartition(it.topic(), it.partition())).toList();
            for (String time : List.of(arguments).subList(2, arguments.length)) {
                consumer.offsetsForTimes(partitions.stream().collect(Collectors.toMap(it -> it, it -> Long.valueOf(time))))
                    .forEach((partition, found) -> out.append("time " + time + " " + partition.partition() + " " + (found == null ? -1 : found.offset()) + "\n"));
            }
            consumer.assign(partitions);
            consumer.seekToBeginning(partitions);
            var ends = consumer.endOffsets(partitions);
            while (partitions.stream().anyMatch(it -> consumer.position(it) < ends.get(it))) {
                for (var it : consumer.poll(Duration.ofMillis(200))) {
                    out.append("record " + it.partition() + " " + it.offset() + " " + it.timestamp() + " " + it.key() + " " + it.value() + "\n");
                }
            }
        }
        System.out.writeBytes(out.toString().getBytes(StandardCharsets.UTF_8));
        System.out.flush();
    }
}
